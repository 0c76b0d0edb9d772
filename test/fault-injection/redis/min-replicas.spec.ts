import { describe, expect } from '@jest/globals';
import { Cluster } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { LockBackendError, LockConfigError, type LockManager } from '../../../lib/core/index.js';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { trackPromise } from '../../support/backends/test-cluster.js';
import { it, startStandby, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { type RedisServer } from '../../support/servers/redis-server.js';
import { readMinimalPermissions } from '../../support/suites/redis-conformance.js';
import { until } from '../../support/time/until.js';

const CLIENTS: Record<string, (url: string) => RedisConnectionOptions> = {
  ioredis: (url) => ({ url }),
  'node-redis': (url) => ({ client: createClient({ url }) }),
};
const PATIENT = { backendTimeoutMs: 60_000 };
const RESERVATION = { owner: 'alice', ttlMs: 600_000, timeoutMs: 60_000 };

describe.each(Object.entries(CLIENTS))('minReplicas with %s', (_, connectTo) => {
  const open = (redis: TestRedis, options: Parameters<TestRedis['manager']>[0] = {}): LockManager =>
    redis.manager({ via: connectTo(redis.server.url), minReplicas: 1, ...options });

  it('grants a free key, an awaited key and a reservation only when the standby has them', async (redis) => {
    const { link } = await startStandby(redis);
    const [holder, waiter] = [open(redis), open(redis)];
    const lock = await holder.acquire('a');
    const awaited = trackPromise(waiter.acquire('a'));
    await untilWaiting(holder);
    // The last WAIT of the waiter has ended when another call on its connection has.
    await waiter.run('other', () => undefined);

    link.toClient.delay(Infinity);
    expect(await lock.release()).toBe(true);
    const calls = [
      awaited,
      trackPromise(open(redis).acquire('b')),
      trackPromise(open(redis).reserve('c', RESERVATION)),
    ];
    await untilBlocked(redis.server, 3);
    expect(calls.map(({ state }) => state)).toEqual(['pending', 'pending', 'pending']);
    link.toClient.forward();
    await until('all calls have succeeded', () => calls.every(({ state }) => state === 'fulfilled'));
  });

  it('has one WAIT in flight, which all calls share', async (redis) => {
    const { link } = await startStandby(redis);
    const locks = open(redis);
    await locks.run('connects', () => undefined);
    await locks.backend.verify!();
    const recorder = await redis.watch();
    link.toClient.delay(Infinity);
    const calls = [locks.acquire('first')];
    await untilBlocked(redis.server, 1);
    for (let index = 0; index < 20; index += 1) {
      calls.push(locks.acquire(`key:${index}`));
      await redis.admin.ping();
    }
    await redis.admin.ping();
    link.toClient.forward();
    await Promise.all(calls);
    const names = (await recorder.take()).sent.map(({ name }) => name);
    expect(names.filter((name) => name === 'wait')).toHaveLength(2);
    expect(names.length).toBeGreaterThan(10);
  });

  it('fails as a backend error if too few standbys confirm, and withdraws the attempt', async (redis) => {
    const locks = open(redis, { commandTimeoutMs: 1_000 });
    const failures = await Promise.all(
      [
        locks.tryAcquire('a', { backendTimeoutMs: 3_000 }),
        open(redis, { commandTimeoutMs: 1_000 }).tryAcquire('a', { backendTimeoutMs: 3_000 }),
        locks.acquire('b', { waitMs: 3_000 }),
        locks.reserve('c', { ...RESERVATION, timeoutMs: 3_000 }),
      ].map((call) => call.catch((error: unknown) => error)),
    );
    expect(failures).toEqual(failures.map(() => expect.any(LockBackendError)));
    await expect(
      until('the cause is named', () =>
        locks.tryAcquire('a').catch((error: Error) => error.message.includes('only 0 of the 1 standbys')),
      ),
    ).resolves.toBe(true);
    // A claim that was left to expire would stay for a minute.
    const plain = redis.manager({ waitMs: 30_000 });
    await plain.run(['a', 'b'], () => undefined);
  });

  it('does not count a renewal that the standby lacks, and leaves the key with the lost lock', async (redis) => {
    const { link } = await startStandby(redis);
    const locks = open(redis, { virtual: true });
    const lock = await redis.time.advanceUntil(locks.acquire('a'));
    link.toClient.delay(Infinity);
    await redis.time.clock.advance(30_000);
    await untilBlocked(redis.server, 1);
    expect(lock.remainingMs).toBeLessThan(30_000);
    await redis.time.clock.advance(30_000);
    expect(lock.signal.reason).toMatchObject({ reason: 'lease-expired' });
    link.toClient.forward();
    // This call follows any withdrawal on the same connection.
    await locks.inspect('a');
    expect(await open(redis).tryAcquire('a', PATIENT)).toBeNull();
  });

  it('prolongs the key of a body whose lease has lapsed, but not after a forced release', async (redis) => {
    const { admin, time } = redis;
    const { link } = await startStandby(redis);
    const [locks, operator] = [open(redis, { virtual: true }), redis.manager()];
    let endBody = (): void => undefined;
    let signal: AbortSignal | undefined;
    const call = locks
      .run('a', (lock) => {
        signal = lock.signal;
        return new Promise<void>((resolve) => (endBody = resolve));
      })
      .catch((error: unknown) => error);
    await until('the body runs', () => signal !== undefined);
    const [queue] = await admin.keys('*:queue:a');
    link.toClient.delay(Infinity);
    await time.clock.advance(30_000);
    await untilBlocked(redis.server, 1);
    await time.clock.advance(30_000);
    expect(signal?.reason).toMatchObject({ reason: 'lease-expired' });
    link.toClient.forward();
    await time.waitForResponses();

    // The clock of the server is real, so the test removes the expiry of the key, which only a renewal sets again.
    for (let halfLeases = 0; halfLeases < 4; halfLeases += 1) {
      await admin.persist(queue!);
      await time.advance(30_000);
      expect(await admin.pttl(queue!)).toBeGreaterThan(0);
    }

    const { holders } = await operator.inspect('a');
    expect(await operator.forceRelease('a', holders[0]!)).toBe(true);
    await time.advance(60_000);
    expect(await admin.exists(queue!)).toBe(0);
    endBody();
    expect(await time.advanceUntil(call)).toMatchObject({ code: 'LOCK_LOST', reason: 'lease-expired' });
  });

  it('does not accept one standby if two are required', async (redis) => {
    await startStandby(redis);
    const backend = redis.backend({ ...connectTo(redis.server.url), minReplicas: 2 });
    await backend.verify();
    const claim = backend.claim({ key: 'a', id: 'claim', maxHolders: 1, leaseMs: 60_000 });
    const attempt = Promise.resolve(claim.attempt({ enqueue: false })).catch((error: Error) => error.message);
    await untilBlocked(redis.server, 1);
    // The standby has the claim when it confirms a later write. CLIENT UNBLOCK then ends the WAIT as its timeout does.
    await redis.admin.set('later', '');
    await redis.admin.wait(1, 0);
    const [, id] = /^id=(\d+) .* flags=b /m.exec(String(await redis.admin.client('LIST')))!;
    await redis.admin.call('CLIENT', 'UNBLOCK', id!);
    expect(await attempt).toEqual(expect.stringContaining('only 1 of the 2 standbys'));
  });

  it('works with the ACL of the documentation, and reports a user who may not call WAIT', async (redis) => {
    await startStandby(redis);
    await redis.admin.call('ACL', ...readMinimalPermissions());
    const locks = open(redis, { via: connectTo(redis.server.url.replace('//', '//locks:password@')) });
    await locks.run('a', () => undefined);
    await redis.admin.call('ACL', 'SETUSER', 'locks', '-wait');
    for (const call of [() => locks.acquire('a'), () => locks.backend.verify!()]) {
      const error = await call().catch((each: unknown) => each);
      expect(error).toBeInstanceOf(LockConfigError);
      expect(String(error)).toContain('+wait');
    }
  });

  it('sends no WAIT without the option', async (redis) => {
    await startStandby(redis);
    const recorder = await redis.watch();
    const locks = redis.manager({ via: connectTo(redis.server.url) });
    await locks.run('a', () => locks.reserve('b', RESERVATION));
    await locks.backend.verify!();
    expect((await recorder.take()).sent.map(({ name }) => name)).not.toContain('wait');
  });
});

describe('minReplicas after a redirect in a Cluster', () => {
  it('sends WAIT to the node that ran the script', async (redis) => {
    const cluster = await startRedisCluster(2);
    redis.cleanups.push(() => cluster.stop());
    // Both nodes have a standby, so the wrong node would confirm too.
    for (const node of cluster.nodes) await cluster.addReplica(node);
    const client = new Cluster(cluster.startupNodes, { lazyConnect: true });
    const locks = redis.manager({ via: { client }, minReplicas: 1, virtual: true });
    await locks.acquire('a');
    await locks.backend.verify!();
    const hasQueue = (await cluster.nodes[0]!.admin.keys('*:queue:a')).length > 0;
    const [source, target] = (hasQueue ? cluster.nodes : cluster.nodes.toReversed()) as [RedisServer, RedisServer];
    const [queue] = await source.admin.keys('*:queue:a');
    const slot = await source.admin.cluster('KEYSLOT', queue!);
    // The migration stays open, so that each renewal is redirected. The client would remember a slot that has moved.
    await target.admin.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', await source.admin.cluster('MYID'));
    await source.admin.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', await target.admin.cluster('MYID'));
    await source.admin.call('MIGRATE', '127.0.0.1', target.port, queue!, 0, 60_000);
    for (const { admin } of cluster.nodes) await admin.config('RESETSTAT');

    await redis.time.advance(30_000);
    expect(await source.admin.info('errorstats')).toContain('errorstat_ASK:');
    expect(await target.admin.info('commandstats')).toContain('cmdstat_wait:');
    expect(await source.admin.info('commandstats')).not.toContain('cmdstat_wait:');
  });
});

describe('minReplicas in a failover to a standby that lags', () => {
  it('lets no two bodies overlap with Sentinel', async (redis) => {
    const setUp = await startRedisSentinel();
    redis.cleanups.push(() => setUp.stop());
    const client = createSentinel({ name: 'locks', sentinelRootNodes: setUp.options.sentinels });
    await client.on('error', () => undefined).connect();
    redis.cleanups.push(() => void client.destroy().catch(() => undefined));
    const { master: primary, replica: standby } = setUp;
    await expectNoOverlap(redis, [{ options: setUp.options }, { client }], primary, async (meanwhile) => {
      await setUp.failover(meanwhile);
      for (const { admin } of setUp.sentinels)
        await admin.call('SENTINEL', 'SET', 'locks', 'down-after-milliseconds', 60_000);
      await standby.admin.config('SET', 'repl-diskless-sync', 'no');
      await redis.startOtherServer({ replicaof: `127.0.0.1 ${standby.port}` });
    });
  });

  it('lets no two bodies overlap in a Cluster', async (redis) => {
    const cluster = await startRedisCluster(1);
    redis.cleanups.push(() => cluster.stop());
    const primary = cluster.nodes[0]!;
    const standby = await cluster.addReplica(primary);
    const connections = [
      { client: new Cluster(cluster.startupNodes, { lazyConnect: true }) },
      { client: createCluster({ rootNodes: cluster.startupNodes.map((socket) => ({ socket })) }) },
    ];
    await expectNoOverlap(redis, connections, primary, async (meanwhile) => {
      standby.pause();
      await primary.admin.client('KILL', 'TYPE', 'REPLICA');
      await meanwhile();
      await primary.kill();
      standby.resume();
      await standby.admin.call('CLUSTER', 'FAILOVER', 'TAKEOVER');
      // The old primary returns as the standby.
      await primary.restart();
    });
  });
});

/**
 * Runs a body from before the lag and one from during the lag, through a failover. Then other processes ask for both
 * keys. `failOver` calls its argument while the standby gets no writes, and ends when the new primary has a standby.
 */
async function expectNoOverlap(
  redis: TestRedis,
  connections: readonly RedisConnectionOptions[],
  primary: RedisServer,
  failOver: (meanwhile: () => Promise<void>) => Promise<void>,
): Promise<void> {
  const running = new Set<string>();
  const [overlaps, calls]: [string[], Promise<unknown>[]] = [[], []];
  let mayEnd = false;
  const start = (locks: LockManager, key: string): void => {
    const body = async (): Promise<void> => {
      if (running.has(key)) overlaps.push(key);
      running.add(key);
      await until('the body may end', () => mayEnd, 300_000);
      running.delete(key);
    };
    calls.push(locks.run(key, body));
  };
  const pairs = connections.map((via, index) => {
    const open = (): LockManager => redis.manager({ via, minReplicas: 1, leaseMs: 300_000, commandTimeoutMs: 5_000 });
    return { first: open(), second: open(), early: `early:${index}`, late: `late:${index}` };
  });
  for (const { first, second, early } of pairs) {
    start(first, early);
    await second.run('connects', () => undefined);
  }
  await until('the early bodies run', () => running.size === pairs.length);

  await failOver(async () => {
    for (const { first, late } of pairs) start(first, late);
    await until(
      'the primary has the late claims',
      async () => (await primary.admin.keys('*:late:*')).length === pairs.length,
    );
  });
  for (const { second, early, late } of pairs) {
    for (const key of [early, late]) {
      start(second, key);
      await until(
        'one caller waits, or both run',
        async () => overlaps.length > 0 || (await second.inspect(key)).waiters.length === 1,
      );
    }
  }
  mayEnd = true;
  const results = await Promise.allSettled(calls);
  expect(overlaps).toEqual([]);
  expect(results.filter(({ status }) => status === 'rejected')).toEqual([]);
}

async function untilBlocked({ admin }: RedisServer, count: number): Promise<void> {
  await until(`${count} connections wait for the standby`, async () =>
    (await admin.info('clients')).includes(`blocked_clients:${count}\r`),
  );
}
