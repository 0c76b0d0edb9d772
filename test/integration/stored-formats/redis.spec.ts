// The stored formats of version 1.0 on Redis. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { afterAll, beforeAll, beforeEach, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { RedisBackend } from 'nestjs-locked/redis';
import { afterTest } from '../../support/backends/store-setup.js';
import { startSingleNodeCluster, TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';
import {
  expectHeldByOther,
  expectReservedForAlice,
  FUTURE_SEQUENCE,
  openLocks,
  OTHER_PROCESS,
  OWN_PROCESS,
  PATIENT_RESERVATION,
} from './version-1.js';

const QUEUE = 'nestjs-locked:{0}:queue:order:1';
const OTHER_CLAIM = `1:600000:process:other ${OTHER_PROCESS}`;
const SETTINGS = { commandTimeoutMs: 30_000, onWarning: () => undefined };

let server: RedisServer;
const open = () => openLocks(new RedisBackend({ url: server.url, ...SETTINGS }));
/** Replaces the random ids of the process and of the claim. */
const maskIds = (text: string | null) => text?.replace(/:[\w-]+:[\w.-]+ /, ':<process>:<id> ');

beforeAll(async () => {
  server = await startRedisServer();
});
beforeEach(async () => void (await server.admin.flushall()));
afterAll(() => server?.stop());

it('writes a single holder as a string, and a queue as a sorted set', async () => {
  const locks = open();
  const lock = await locks.acquire('order:1');
  const sequence = lock.fencingToken / 1_024n;
  const claim = `1:600000:<process>:<id> ${OWN_PROCESS}`;
  expect((await server.admin.keys('*')).toSorted()).toEqual(['nestjs-locked:{0}:last', QUEUE]);
  expect((await server.admin.get(QUEUE))?.replace(/(?<=:600000):\S+/, ':<process>:<id>')).toBe(`${sequence} ${claim}`);

  const waiting = open().run('order:1', { mode: 'shared' }, () => undefined);
  await untilWaiting(locks, 1, 'order:1');
  const waiter = `0:600000:<process>:<id> ${OWN_PROCESS}`;
  const expiry = expect.stringMatching(/^-\d{13}$/);
  const members = (await server.admin.call('ZRANGE', QUEUE, 0, -1, 'WITHSCORES')) as string[];
  expect(members.flat().map((member) => maskIds(String(member)))).toEqual([
    `~${waiter}`,
    expiry,
    `~${claim}`,
    expiry,
    claim,
    String(sequence),
    waiter,
    expect.stringMatching(/^\d{16}\.5$/),
  ]);
  await lock.release();
  await waiting;
});

it('is blocked by a holder that is stored as a string', async () => {
  await server.admin.set(QUEUE, `1700000000000000 ${OTHER_CLAIM}`, 'PX', 600_000);
  await expectHeldByOther(open(), 'order:1', 1_700_000_000_000_000n);
});

it('is blocked by a holder in a sorted set, marks its eviction, and notifies the processes', async () => {
  const [waiter, expiry] = ['1:500000:process:waiter ', -(Date.now() + 600_000)];
  await server.admin.zadd(QUEUE, 5, OTHER_CLAIM, expiry, `~${OTHER_CLAIM}`, 6, waiter, expiry, `~${waiter}`);
  const subscriber = server.admin.duplicate();
  afterTest(() => subscriber.disconnect());
  const messages: string[] = [];
  subscriber.on('message', (_channel: string, message: string) => messages.push(message));
  await subscriber.subscribe('nestjs-locked:{0}:notify:process');

  const locks = open();
  await expectHeldByOther(locks, 'order:1', 5n);
  await locks.forceRelease('order:1', { claim: 'other' });
  expect(await server.admin.get('nestjs-locked:{0}:evicted:other')).toBe('1');
  await until('both claims are notified', () => messages.length === 2);
  expect(messages).toEqual([expect.stringMatching(/^waiter 6 500000 [0-9a-f]{40}$/), 'other']);
});

it('takes a lock that a message grants', async () => {
  await server.admin.set(QUEUE, `5 ${OTHER_CLAIM}`, 'PX', 600_000);
  const locks = open();
  const waiting = locks.acquire('order:1', { waitMs: 120_000 });
  await untilWaiting(locks, 1, 'order:1');
  const [claim = ''] = await server.admin.zrevrange(QUEUE, 0, 0);
  const [, , processId, id] = claim.split(/[: ]/);
  const sequence = BigInt(String(await server.admin.zscore(QUEUE, claim)));
  const [, epoch] = /master_replid:(\w+)/.exec(await server.admin.info('replication')) ?? [];
  await server.admin.zrem(QUEUE, OTHER_CLAIM, `~${OTHER_CLAIM}`);
  await server.admin.publish(`nestjs-locked:{0}:notify:${processId}`, `${id} ${sequence} 600000 ${epoch}`);
  const lock = await waiting;
  expect(lock.fencingToken).toBe(sequence * 1_024n);
  await lock.release();
});

it('writes a reservation', async () => {
  const result = await open().reserve('seat:1', { ...PATIENT_RESERVATION, owner: 'alice', ttlMs: 500_000 });
  if (!result.reserved) throw new Error('The key was not reserved.');
  const sequence = result.reservation.fencingToken / 1_024n;
  expect((await server.admin.get('nestjs-locked:{0}:queue:seat:1'))?.replace(/(?<=YWxpY2U:)\S+/, '<id>')).toBe(
    `${sequence} 1:0:!${sequence}!0!${result.reservation.expiresAt.getTime()}!YWxpY2U:<id> ${OWN_PROCESS}`,
  );
});

it('extends a stored reservation by its owner and by its handle', async () => {
  const expiresAt = Date.now() + 500_000;
  const reservation = `7 1:0:!7!2!${expiresAt}!YWxpY2U:other ${OTHER_PROCESS}`;
  await server.admin.set('nestjs-locked:{0}:queue:seat:7', reservation, 'PX', 500_000);
  await expectReservedForAlice(open(), expiresAt);
});

it('writes and reads records and their index', async () => {
  const { records } = open().backend;
  await records.write('job/a', { value: 'a b', ttlMs: 600_000 }, undefined);
  expect(await server.admin.get('nestjs-locked:{0}:records:job/a')).toMatch(/^\S+ \d{16} a b$/);
  expect(await server.admin.zscore('nestjs-locked:{0}:records:job', '/a')).toMatch(/^\d{13}$/);

  await server.admin.set('nestjs-locked:{0}:records:run/b', `version ${Date.now()}000 c d`);
  await server.admin.zadd('nestjs-locked:{0}:records:run', Date.now() + 600_000, '/b');
  const listed = [];
  for await (const record of records.list('run/')) listed.push(record);
  expect(listed).toMatchObject([{ name: 'run/b', version: 'version', value: 'c d' }]);
});

it('continues the fencing tokens from the stored counter', async () => {
  await server.admin.set('nestjs-locked:{0}:last', String(FUTURE_SEQUENCE));
  expect(await open().run('order:1', (lock) => lock.fencingToken)).toBeGreaterThan(FUTURE_SEQUENCE * 1_024n);
});

it('uses the same bucket for a key in a Cluster', async () => {
  const redis = new TestRedis(server);
  afterTest(() => redis.closeAll());
  const node = await startSingleNodeCluster(redis);
  const client = new Cluster([{ host: '127.0.0.1', port: node.port }]);
  afterTest(() => client.disconnect());
  const locks = openLocks(new RedisBackend({ client, ...SETTINGS }));
  const queue = 'nestjs-locked:{18}:queue:order:1';
  expect(await locks.run('order:1', () => node.admin.type(queue))).toBe('zset');

  await node.admin.zadd(queue, 5, OTHER_CLAIM, -(Date.now() + 600_000), `~${OTHER_CLAIM}`);
  await expectHeldByOther(locks, 'order:1', 5n);
});
