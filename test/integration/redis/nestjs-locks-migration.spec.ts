import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { ConfigService } from '@nestjs/config';
import { LockModule, LockService } from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { MemoryBackend } from 'nestjs-locked/memory';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { RedisBackend } from 'nestjs-locked/redis';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { convertToken } from '../../../docs/snippets/nestjs-locks/convert-token.js';
import { StockService } from '../../../docs/snippets/nestjs-locks/stock.service.js';
import {
  captureError,
  advanceSeconds,
  getQueueCounts,
  startHttpApp,
  freezeTime,
} from '../../support/applications/apps.js';
import { FaultyNetwork } from '../../support/backends/test-cluster.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** Stands for the class of `@nestjs/locks`, which is not installed here. */
class LocksStorage {
  source: NestLocksStore | undefined;

  registerSource(source: NestLocksStore): void {
    this.source = source;
  }
}

jest.unstable_mockModule('@nestjs/locks', () => ({ LocksStorage }), { virtual: true });
const { lockStoreProvider } = await import('../../../docs/snippets/nestjs-locks/lock-store.provider.js');

let redis: RedisServer;
beforeAll(async () => void (redis = await startRedisServer()));
afterAll(() => redis.stop());

it('the store of docs/migration/nestjs-locks.md registers itself, shows on the dashboard, and keeps a moved method waiting', async () => {
  // The method waits for two seconds, and the dashboard as long. Neither may run out because Redis is slow.
  freezeTime();
  const imports = [
    LockModule.forRoot({ backend: new RedisBackend({ url: redis.url }) }),
    LockDashboardModule.forRoot({ insecure: true }),
  ];
  const config = { provide: ConfigService, useValue: new ConfigService({ REDIS_URL: redis.url }) };
  const request = await startHttpApp({ imports, providers: [config, LocksStorage, lockStoreProvider, StockService] });
  const store = request.app.get(LocksStorage).source!;
  const { fencingToken } = (await store.acquire('stock:7', 'a', 60_000)) as { fencingToken: number };
  const locks = request.app.get(LockService);
  const queued = new Promise<void>((resolve) => locks.subscribe(({ type }) => type === 'queued' && resolve()));
  const refused = captureError(request.app.get(StockService).count(7));
  await Promise.race([queued, refused]);
  await advanceSeconds(2);
  expect(await refused).toMatchObject({ code: 'LOCK_NOT_ACQUIRED' });
  await until('the method has left the queue', async () => (await getQueueCounts(locks, 'stock:7')).waiters === 0);
  const headers = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin' };
  const page = await request('/locks/state', { method: 'POST', headers, body: '{"prefix":"","key":"stock:7"}' });
  expect(await page.json()).toMatchObject({ state: { queue: { holder: { operation: '@nestjs/locks' } } } });
  await store.release('stock:7', 'a');
  const token = (await request.app.get(StockService).count(7)).split(' ').at(-1)!;
  expect(BigInt(token)).toBeGreaterThan(convertToken(fencingToken));
});

it('tokens rise after Redis has lost its data', async () => {
  const store = new NestLocksStore(new RedisBackend({ url: redis.url }));
  const acquire = (owner: string): Promise<number> =>
    until('Redis grants the lock', async () => {
      const result = await store.acquire('k', owner, 600_000);
      return result.acquired && result.fencingToken;
    });
  const before = await acquire('a');
  await redis.restart();
  const after = await acquire('b');
  expect([after > before, await store.renew('k', 'a', 60_000)]).toEqual([true, false]);
  await store.onApplicationShutdown();
});

it('a release whose request has failed is retried', async () => {
  freezeTime();
  const network = new FaultyNetwork(new MemoryBackend());
  const store = new NestLocksStore(network);
  await store.acquire('k', 'a', 600_000);
  network.fault = () => (network.calls.length < 4 ? 'not sent' : 'none');
  const [wasReleased] = await Promise.all([store.release('k', 'a'), advanceSeconds(5)]);
  expect([wasReleased, await network.inspect('k')]).toEqual([true, []]);
});

it('the store refuses ZooKeeper', () => {
  expect(() => new NestLocksStore(new ZooKeeperBackend({ connect: '127.0.0.1:1' }))).toThrow('needs reservations');
});
