import { Redis } from 'ioredis';
import { type Acquire, LEASE_MS, type Open, WAIT_TIMEOUT_MS, POLL_MS, type Run, toRun } from './contender.js';
import { loadPeer } from './load-peer.js';

// Each package is set for speed: it polls often, leaves out its own statistics, and if it has many callers, ioredis
// sends the commands of one turn of the event loop together (`enableAutoPipelining`). The limit of retries is raised,
// because some packages would give up before a measurement ends.

const RETRIES = 100_000;

interface Mutex {
  acquire(): Promise<unknown>;
  release(): Promise<unknown>;
}

type RedlockClass = new (
  clients: readonly Redis[],
  settings: object,
) => { acquire(keys: readonly string[], ms: number): Promise<{ release(): Promise<unknown> }> };

export const peers = {
  'redis-semaphore': (url, callers) => toRun(semaphores(connect(url, callers))),
  redlock: (url, callers) => redlock(loadPeer<{ default: RedlockClass }>('redlock').default, url, callers),
  '@sesamecare-oss/redlock': (url, callers) =>
    redlock(loadPeer<{ Redlock: RedlockClass }>('@sesamecare-oss/redlock').Redlock, url, callers),
  'redlock-universal'(url, callers) {
    const { createLock, IoredisAdapter } = loadPeer<{
      IoredisAdapter: new (client: Redis) => object;
      createLock(config: object): { acquire(): Promise<object>; release(handle: object): Promise<unknown> };
    }>('redlock-universal');
    const adapter = new IoredisAdapter(connect(url, callers));
    const settings = { adapter, ttl: LEASE_MS, performance: 'lean', retryAttempts: RETRIES, retryDelay: POLL_MS };
    // One object for each key, because its first use checks the health of the connection.
    const locks = new Map<string, ReturnType<typeof createLock>>();
    return toRun(async (key) => {
      let lock = locks.get(key);
      if (lock === undefined) locks.set(key, (lock = createLock({ ...settings, key })));
      const handle = await lock.acquire();
      return () => lock.release(handle);
    });
  },
  'ioredis-lock'(url, callers) {
    const { createLock } = loadPeer<{
      createLock(client: object, options: object): { acquire(key: string): Promise<void>; release(): Promise<void> };
    }>('ioredis-lock');
    // It does not work with newer versions of ioredis.
    const client = connect(url, callers, loadPeer<typeof Redis>('ioredis4'));
    return toRun(async (key) => {
      const lock = createLock(client, { timeout: LEASE_MS, retries: RETRIES, delay: POLL_MS });
      await lock.acquire(key);
      return () => lock.release();
    });
  },
  async murlock(url) {
    interface Service {
      runWithLock(key: string, releaseMs: number, body: () => Promise<void>): Promise<void>;
    }
    const { MurLockModule, MurLockService } = loadPeer<{
      MurLockModule: { forRoot(options: object): object };
      MurLockService: new () => Service;
    }>('murlock');
    const { NestFactory } = loadPeer<{
      NestFactory: {
        createApplicationContext(module: object, options: object): Promise<{ get(token: new () => Service): Service }>;
      };
    }>('@nestjs/core');
    // Without `blocking`, it gives up after `maxAttempts`.
    const options = { redisOptions: { url }, wait: POLL_MS, maxAttempts: 3, blocking: true, logLevel: 'none' };
    const application = await NestFactory.createApplicationContext(MurLockModule.forRoot(options), { logger: false });
    const service = application.get(MurLockService);
    return (key, body) => service.runWithLock(key, LEASE_MS, body);
  },
} satisfies Record<string, Open>;

/** Returns a function that acquires a lock and keeps it. */
export function holdSemaphores(url: string): (key: string) => Promise<unknown> {
  return semaphores(connect(url, 1));
}

/** Connects redis-semaphore for keys with `limit` permits. A caller that waits asks again every `pollMs`. */
export function openRedisSemaphore(url: string, limit: number, pollMs: number): Run {
  const { Semaphore } = loadPeer<{
    Semaphore: new (client: Redis, key: string, limit: number, options: object) => Mutex;
  }>('redis-semaphore');
  const client = connect(url, limit);
  return toRun(async (key) => {
    const semaphore = new Semaphore(client, key, limit, { acquireTimeout: WAIT_TIMEOUT_MS, retryInterval: pollMs });
    await semaphore.acquire();
    return () => semaphore.release();
  });
}

function semaphores(client: Redis): Acquire {
  const { Mutex } = loadPeer<{ Mutex: new (client: Redis, key: string, options: object) => Mutex }>('redis-semaphore');
  return async (key) => {
    const mutex = new Mutex(client, key, { acquireTimeout: WAIT_TIMEOUT_MS, retryInterval: POLL_MS });
    await mutex.acquire();
    return () => mutex.release();
  };
}

function redlock(Redlock: RedlockClass, url: string, callers: number): ReturnType<Open> {
  const locks = new Redlock([connect(url, callers)], { retryCount: -1, retryDelay: POLL_MS, retryJitter: 2 });
  return toRun(async (key) => {
    const lock = await locks.acquire([key], LEASE_MS);
    return () => lock.release();
  });
}

function connect(url: string, callers: number, Client = Redis): Redis {
  return new Client(url, { enableAutoPipelining: callers > 1 });
}
