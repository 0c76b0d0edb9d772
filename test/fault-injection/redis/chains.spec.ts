import { describe, expect } from '@jest/globals';
import { createSentinel } from 'redis6';
import { LockManager } from '../../../lib/core/index.js';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { type Clock, systemClock } from '../../../lib/utils/clock.js';
import { CommandRecorder } from '../../support/backends/command-recorder.js';
import { it, type TestRedis } from '../../support/backends/test-redis.js';
import { type RedisSentinel, startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { until } from '../../support/time/until.js';

const KEYS = ['a', 'b', 'c', 'd', 'e'];
const DRIVERS: Record<string, (redis: TestRedis, setUp: RedisSentinel) => Promise<RedisConnectionOptions>> = {
  ioredis: async (_, { options }) => ({ options }),
  async 'node-redis'(redis, { options }) {
    const client = createSentinel({ name: options.name, sentinelRootNodes: options.sentinels });
    redis.cleanups.push(() => client.destroy());
    await client.on('error', () => undefined).connect();
    return { client };
  },
};

/** Starts a call, and returns when it has its first key. The rest of its chain is held back until `resume`. */
async function startChain(redis: TestRedis, connection: RedisConnectionOptions, keys: readonly string[]) {
  let turnEnd = Promise.resolve();
  const clock: Clock = { ...systemClock, setImmediate: (callback) => void turnEnd.then(() => setImmediate(callback)) };
  const locks = new LockManager({ backend: redis.backend(connection, clock), leaseMs: 600_000, waitMs: 100_000 });
  redis.cleanups.push(() => locks.close());
  // After a single request, the backend sends the next one at once, and those behind it at the end of the turn.
  await locks.run('warm', () => undefined);
  let resume = (): void => undefined;
  turnEnd = new Promise((resolve) => (resume = resolve));
  const call = locks.acquire(keys);
  await new Promise((resolve) => locks.subscribe(({ type }) => type === 'acquired' && resolve(undefined)));
  return { call, resume };
}

describe.each(Object.entries(DRIVERS))('a chain with Sentinel and %s', (_name, connect) => {
  it('goes on after a failover between two of its keys, but not behind a claim that was lost in it', async (redis) => {
    const setUp = await startRedisSentinel();
    redis.cleanups.push(() => setUp.stop());
    const connection = await connect(redis, setUp);
    const { call, resume } = await startChain(redis, connection, KEYS);
    await until(
      'the standby has the first key',
      async () => (await setUp.replica.admin.keys('*:queue:*')).length === 1,
    );
    const backend = redis.backend(connection);
    const lost = { key: 'x', id: 'lost', maxHolders: 1, leaseMs: 600_000 };
    await setUp.failover(async () => backend.claim(lost).attempt({ enqueue: false }));

    resume();
    const lock = await call;
    const rival = redis.manager({ via: connection, backendTimeoutMs: 60_000 });
    for (const key of KEYS) expect(await rival.tryAcquire(key)).toBeNull();
    expect(await lock.release()).toBe(true);
    const tryNext = () => backend.claim({ ...lost, key: 'y', id: 'next', after: lost }).attempt({ enqueue: false });
    expect(await until('the primary responds', tryNext)).toMatchObject({ held: false });
    expect(await setUp.master.admin.keys('*:queue:*')).toEqual([]);

    await until('the backend has subscribed', () => rival.backend.acceptsChains);
    const recorder = await CommandRecorder.start(setUp.master);
    redis.cleanups.push(() => recorder.stop());
    await rival.tryAcquire(KEYS);
    const { sent } = await recorder.take();
    expect(sent.filter(({ name }) => name === 'evalsha').length).toBeLessThanOrEqual(2);
  });
});
