import { describe, expect } from '@jest/globals';
import { type RedisBackend } from '../../../lib/entries/redis.js';
import { it, type TestRedis } from '../../support/backends/test-redis.js';
import { readMinimalPermissions } from '../../support/suites/redis-conformance.js';
import { until } from '../../support/time/until.js';

const INDEX = 'nestjs-locked:{0}:records:job';
const HOUR_MS = 3_600_000;

// The conformance suite tests the contract. These tests are about how Redis stores records.
describe('the records on Redis', () => {
  it('leave no key behind when they are deleted, or when they expire', async (redis) => {
    const backend = redis.backend();
    await backend.records.write('job/a', undefined, await create(backend, 'job/a'));
    expect(await redis.admin.keys('*')).toEqual([]);
    const version = await create(backend, 'job/long');
    await create(backend, 'job/short', 200);
    await backend.records.write('job/long', undefined, version);
    await until('all keys have expired', async () => (await redis.admin.keys('*')).length === 0);
  });

  it('have an index that lasts as long as its longest record, and that writes clear of expired names', async (redis) => {
    const backend = redis.backend();
    await create(backend, 'job/long', 400 * 24 * HOUR_MS);
    await Promise.all(['a', 'b', 'c', 'd'].map((name) => create(backend, `job/${name}`, 20)));
    await until('the short records have expired', async () => (await redis.admin.keys(`${INDEX}/?`)).length === 0);
    expect(await redis.admin.pttl(INDEX)).toBeGreaterThan(399 * 24 * HOUR_MS);
    expect(await collect(backend.records.list('job/'))).toMatchObject([{ name: 'job/long' }]);

    for (const name of ['job/new', 'job/newer', 'job/newest']) await create(backend, name);
    expect((await redis.admin.zrange(INDEX, '0', '-1')).toSorted()).toEqual(['/long', '/new', '/newer', '/newest']);
  });

  it('are listed page by page, and without SCAN', async (redis) => {
    const backend = redis.backend();
    await Promise.all(Array.from({ length: 100 }, (_, index) => create(backend, `job/${index}`)));
    await redis.admin.config('RESETSTAT');
    for await (const _ of backend.records.list('job/')) break;
    const statistics = await redis.admin.info('commandstats');
    expect(Number(/cmdstat_get:calls=(\d+)/.exec(statistics)?.[1])).toBeLessThan(40);
    expect(statistics).not.toContain('cmdstat_scan');
    expect(await collect(backend.records.list('job/'))).toHaveLength(100);
  });

  it('refuse a version from before the server lost its data', async (redis) => {
    const backend = redis.backend();
    const lostVersion = await create(backend, 'job/a');
    await redis.admin.flushall();
    const version = await create(backend, 'job/a');
    expect(await backend.records.write('job/a', undefined, lostVersion)).toMatchObject({
      ok: false,
      current: { version },
    });
  });

  it('are not listed as locks, even if a name looks like the key of a queue', async (redis) => {
    const backend = redis.backend();
    await create(backend, 'job/{0}:queue:a');
    expect(await collect(backend.list())).toEqual([]);
  });

  it('fail only their own call if their key is damaged', async (redis) => {
    const backend = redis.backend();
    await redis.admin.set(`${INDEX}/damaged`, 'text');
    const [damaged, intact] = [create(backend, 'job/damaged'), create(backend, 'job/intact')];
    await expect(damaged).rejects.toThrow('the record is damaged');
    expect(await intact).toBeDefined();
  });

  it('of another prefix are listed once, and only on request', async (redis) => {
    const backend = redis.backend();
    await create(backend, 'report/own');
    await startOtherPrefix(redis);
    expect(await collect(backend.records.list('report/'))).toMatchObject([{ name: 'report/own' }]);
    const all = await collect(backend.records.list('report/', { includeOtherNamespaces: true }));
    expect(all.map(({ name, namespace, value }) => [name, namespace, value])).toEqual([
      ['report/own', undefined, 'value'],
      ['report/other', 'prefix other', 'value'],
    ]);
  });

  it('of another prefix are left out if the user may not read them', async (redis) => {
    await redis.admin.call('ACL', ...readMinimalPermissions());
    const backend = redis.backend({ url: `redis://locks:password@127.0.0.1:${redis.server.port}` });
    await create(backend, 'report/own');
    await startOtherPrefix(redis);
    const all = await collect(backend.records.list('report/', { includeOtherNamespaces: true }));
    expect(all).toMatchObject([{ name: 'report/own' }]);
  });
});

/** Creates a record, and returns its version. */
async function create({ records }: RedisBackend, name: string, ttlMs = HOUR_MS): Promise<string | undefined> {
  const result = await records.write(name, { value: 'value', ttlMs }, undefined);
  if (!result.ok) throw new Error(`The record ${name} exists already.`);
  return result.version;
}

/** Connects two processes with the prefix `other`, which has one record. */
async function startOtherPrefix(redis: TestRedis): Promise<void> {
  const options = { url: redis.server.url, prefix: 'other' };
  await create(redis.backend(options), 'report/other');
  await redis.backend(options).records.read('report/other');
  await until('both have subscribed', async () => (await redis.admin.pubsub('CHANNELS', 'other:*')).length === 2);
}

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
