import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { LockManager } from '../../../lib/core/index.js';
import { MongoBackend } from '../../../lib/entries/mongodb.js';
import { closeAfterTest, createTableName } from '../../support/backends/store-setup.js';
import { type MongoDbEndpoint, type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { startShardedCluster } from '../../support/servers/mongodb-sharded-cluster.js';
import { until } from '../../support/time/until.js';

/** Longer than any test, so that no claim writes a heartbeat, and only a notification ends a wait. */
const LONG_MS = 1_200_000;

let replicaSet: MongoDbServer;
let standalone: MongoDbServer;

beforeAll(async () => {
  replicaSet = await startMongoDb();
  standalone = await startMongoDb({ standalone: true });
});
afterAll(() => Promise.all([replicaSet?.stop(), standalone?.stop()]));

/** Returns a replica that has verified the collection, and the counts of what it has sent and received since. */
async function openReplica(server: MongoDbEndpoint, collection: string) {
  const client = closeAfterTest(new MongoClient(server.url, { monitorCommands: true }));
  const backend = new MongoBackend({ client, collection, commandTimeoutMs: 30_000 });
  const timeouts = { leaseMs: LONG_MS, waitMs: LONG_MS, drainMs: 0 };
  const locks = closeAfterTest(new LockManager({ backend, maxLocalHandOffs: 0, ...timeouts }));
  await locks.inspect('first');
  const counts = { commands: 0, inFlight: 0, getMores: 0, notifications: 0 };
  client.on('commandStarted', ({ commandName }) => {
    if (commandName === 'getMore') counts.getMores += 1;
    else [counts.commands, counts.inFlight] = [counts.commands + 1, counts.inFlight + 1];
  });
  client.on('commandSucceeded', ({ commandName, reply }) => {
    if (commandName !== 'getMore') counts.inFlight -= 1;
    else counts.notifications += (reply as { cursor: { nextBatch: unknown[] } }).cursor.nextBatch.length;
  });
  return { locks, counts };
}

type Replica = Awaited<ReturnType<typeof openReplica>>;

/** Lets each replica wait behind a holder, in their order. `finish` releases the key, and returns that of the grants. */
async function formQueue(modes: readonly ('exclusive' | 'shared')[]) {
  const collection = createTableName();
  const holder = await openReplica(replicaSet, collection);
  const lock = await holder.locks.acquire('key');
  const waiters: Replica[] = [];
  const granted: number[] = [];
  const calls: Promise<unknown>[] = [];
  for (const [index, mode] of modes.entries()) {
    const waiter = await openReplica(replicaSet, collection);
    waiters.push(waiter);
    calls.push(waiter.locks.run('key', { mode }, () => granted.push(index)));
    await until('the replica waits', async () => (await holder.locks.inspect('key')).waiters.length > index);
  }
  // A waiter polls until its change stream is open, and then reads once more.
  await until('the waiters are quiet', () => waiters.every(({ counts }) => counts.getMores > 2 && !counts.inFlight));
  for (const { counts } of waiters) counts.commands = 0;
  const finish = async (): Promise<number[]> => {
    await Promise.all([lock.release(), ...calls]);
    return granted;
  };
  return { waiters, finish };
}

describe('a free key', () => {
  it.each([
    ['a replica set', () => replicaSet],
    ['a standalone server', () => standalone],
  ])(
    'takes two requests on %s, or four if the process has misjudged the time of the server',
    async (_name, getServer) => {
      const { locks, counts } = await openReplica(getServer(), createTableName());
      await locks.run('creates the counter', () => undefined);
      const requests: number[] = [];
      // A busy machine may delay a command for more than the second by which its guess may be late.
      while (requests.length < 20) {
        counts.commands = 0;
        await locks.run(`key ${requests.length % 15}`, () => undefined);
        requests.push(counts.commands);
      }
      expect(requests.filter((count) => count !== 4).length).toBeGreaterThan(10);
      expect(new Set([2, 4, ...requests])).toEqual(new Set([2, 4]));
    },
  );
});

describe('a busy key', () => {
  it('costs each exclusive waiter one notification and its release, however many wait', async () => {
    const { waiters, finish } = await formQueue(Array.from({ length: 8 }, () => 'exclusive'));
    expect(await finish()).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
    expect(waiters.map(({ counts }) => counts)).toMatchObject(waiters.map(() => ({ commands: 1, notifications: 1 })));
  });

  it('reports every release to a shared waiter, which counts them to know its turn', async () => {
    const { waiters, finish } = await formQueue(['exclusive', 'exclusive', 'shared', 'shared']);
    expect((await finish()).slice(0, 2)).toEqual([0, 1]);
    await until('it has had all three', () => (waiters[3]?.counts.notifications ?? 0) >= 3);
  });

  it.each([
    ['a replica set', () => replicaSet],
    ['a standalone server', () => standalone],
  ])('on %s is joined with one edit, although others have changed the queue', async (_name, getServer) => {
    const collection = createTableName();
    const open = (): Promise<Replica> => openReplica(getServer(), collection);
    const [holder, other, newcomer] = await Promise.all([open(), open(), open()]);
    const createClaim = ({ locks }: Replica, id: string) =>
      locks.backend.claim({ key: 'key', id, maxHolders: 1, leaseMs: LONG_MS });
    await createClaim(holder, 'holder').attempt({ enqueue: true });
    await newcomer.locks.inspect('key');
    await createClaim(other, 'other').attempt({ enqueue: true });
    newcomer.counts.commands = 0;
    expect(await createClaim(newcomer, 'newcomer').attempt({ enqueue: true })).toMatchObject({ ahead: 2 });
    expect(newcomer.counts.commands).toBe(1);
  });
});

describe('a busy key behind mongos', () => {
  let cluster: MongoDbEndpoint;
  beforeAll(async () => void (cluster = await startShardedCluster(1)));
  afterAll(() => cluster?.stop());

  it('is polled, because a change stream would wait for the idle shards', async () => {
    const collection = createTableName();
    const [holder, waiter] = [await openReplica(cluster, collection), await openReplica(cluster, collection)];
    const lock = await holder.locks.acquire('key');
    const waiting = waiter.locks.run('key', () => 'granted');
    await until('the waiter has asked a few times', () => waiter.counts.commands > 5 || waiter.counts.getMores > 0);
    await lock.release();
    expect([await waiting, waiter.counts.getMores]).toEqual(['granted', 0]);
  });
});
