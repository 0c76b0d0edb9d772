import { describe, expect } from '@jest/globals';
import { createClient, createSentinel } from 'redis';
import { LockBackendError } from '../../../lib/core/index.js';
import { killSubscribers } from '../../support/backends/command-recorder.js';
import { it, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { COMMAND_TIMEOUT_MS } from '../../support/time/fake-timeouts.js';
import { until } from '../../support/time/until.js';
import { VirtualClock } from '../../support/time/virtual-clock.js';

describe('a lock manager with a client of node-redis', () => {
  it('connects again, and is notified again, after its connections were cut', async (redis) => {
    const { proxy, far, near } = await connect(redis);
    for (let cut = 0; cut < 3; cut += 1) {
      const lock = await near.acquire('a');
      const waiting = far.acquire('a');
      await untilWaiting(near);
      if (cut === 1) await killSubscribers(redis.server);
      else proxy.resetConnections();
      await until('the channel is subscribed again', async () => {
        const channels = (await redis.admin.pubsub('CHANNELS', 'nestjs-locked:*')) as string[];
        return channels.length === 2;
      });
      await lock.release();
      await (await waiting).release();
    }
  });

  it('does not keep requests for later that have found no connection', async (redis) => {
    const { proxy, far } = await connect(redis, { virtual: true });
    const watch = await redis.watch();
    proxy.refuse();
    await expect(redis.time.advanceUntil(far.tryAcquire('a'))).rejects.toBeInstanceOf(LockBackendError);
    await proxy.accept();
    await until('the client connects again', () => far.inspect('b'));
    await (await far.acquire('b')).release();
    const queues = (await watch.take()).sent.flatMap(({ args }) => args.filter((arg) => arg.includes(':queue:')));
    expect(new Set(queues.map((queue) => queue.at(-1)))).toEqual(new Set(['b']));
  });

  it('holds the lock once if its request reaches the server only after it has asked again', async (redis) => {
    const { proxy, far, near, backendClock } = await connect(redis);
    await (await far.acquire('warm')).release();
    const { accepted } = proxy;
    proxy.toServer.delay(Infinity);
    const acquiring = far.acquire('a');
    await until('the request is on its way', () => proxy.toServer.isDelaying);
    await backendClock.advance(COMMAND_TIMEOUT_MS);
    await until('the client has a new connection', () => proxy.accepted > accepted);
    const other = await near.acquire('a');
    proxy.toServer.forward();
    await untilWaiting(near);
    await other.release();
    const lock = await acquiring;
    expect(lock.fencingToken > other.fencingToken).toBe(true);
    expect(await near.tryAcquire('a', { backendTimeoutMs: 60_000 })).toBeNull();
    expect(await lock.release()).toBe(true);
    expect(await near.inspect('a')).toMatchObject({ holders: [], waiters: [] });
  });

  it('says that a client of Sentinel has to be connected', async (redis) => {
    const client = createSentinel({
      name: 'locks',
      sentinelRootNodes: [{ host: '127.0.0.1', port: redis.server.port }],
    });
    const locks = redis.manager({ via: { client }, virtual: true });
    await expect(redis.time.advanceUntil(locks.tryAcquire('a'))).rejects.toThrow(/Call its connect\(\) first/);
  });
});

async function connect(redis: TestRedis, { virtual = false } = {}) {
  const proxy = await redis.proxy();
  const client = createClient({ url: `redis://127.0.0.1:${proxy.port}` });
  const backendClock = new VirtualClock();
  const far = redis.manager({ via: { client }, diagnostics: false, virtual, backendClock });
  return { proxy, far, backendClock, near: redis.manager() };
}
