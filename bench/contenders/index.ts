import { handWritten } from './hand-written.js';
import { type Open } from './contender.js';
import { coordinationServices } from './coordination-services.js';
import { holdNestjsLocked, nestjsLocked } from './nestjs-locked.js';
import { holdSemaphores, peers } from './peers.js';
import { transactions } from './transactions.js';

/** All contenders by their names, which can be sent to another process. */
export const contenders = {
  ...nestjsLocked,
  'by hand': handWritten.onRedis,
  ...peers,
  'by hand on MongoDB': handWritten.onMongoDb,
  'the recipe of ZooKeeper': coordinationServices.onZooKeeper,
  'the lock service of etcd': coordinationServices.onEtcd,
  'fence()': transactions.fence,
  pg_advisory_xact_lock: transactions.advisory,
} satisfies Record<string, Open>;

export type Contender = keyof typeof contenders;

/** Those that renew a lock until it is released. The others renew it only while they run a function. */
export const holders = { 'nestjs-locked': holdNestjsLocked, 'redis-semaphore': holdSemaphores };

export type Holder = keyof typeof holders;

/** The contenders for locks on Redis. */
export const onRedis = [
  'nestjs-locked',
  'by hand',
  'redis-semaphore',
  'redlock',
  '@sesamecare-oss/redlock',
  'redlock-universal',
  'ioredis-lock',
  'murlock',
] as const satisfies readonly Contender[];
