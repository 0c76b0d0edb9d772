import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { clearInterval, setInterval } from 'node:timers';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/quick-start/app.module.js';
import { trackPromise } from '../../support/backends/test-cluster.js';
import { withApplication } from '../../support/repository/documentation.js';
import { ROOT } from '../../support/repository/source.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const KEY = 'order:7';

let redis: RedisServer | undefined;
/** Lets the fake time follow the real time, while the applications start and close. */
let ticker: NodeJS.Timeout | undefined;

beforeAll(async () => {
  redis = await startRedisServer();
  process.env['REDIS_URL'] = redis.url;
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick', 'queueMicrotask'] });
  startTicker();
});

afterAll(async () => {
  clearInterval(ticker);
  jest.useRealTimers();
  await redis?.stop();
});

describe('the quick start of README', () => {
  it('adds lines of the module that this test runs', () => {
    const [, section] = readFileSync(join(ROOT, 'README.md'), 'utf8').split('## Locking across replicas\n');
    const [block] = /^ \/\/ app\.module\.ts$.*?^```/ms.exec(section!)!;
    const module = readFileSync(join(ROOT, 'docs/snippets/quick-start/app.module.ts'), 'utf8');
    for (const [, line] of block.matchAll(/^\+ *(.+?),?$/gm)) expect(module).toContain(line);
  });

  it('lets a request wait for the lock of another application, and responds with 423 after 20 seconds', async () => {
    await withApplication(AppModule, (app) =>
      withApplication(AppModule, async (other) => {
        const url = `${await app.getUrl()}/orders/7/ship`;
        const locks = other.get(LockService);
        await until('both applications are connected', () => askRedis([app, other]));
        clearInterval(ticker);
        try {
          const lock = await locks.acquire(KEY);
          const first = fetch(url, { method: 'POST' });
          await until('the request waits', async () => (await locks.inspect(KEY)).waiters.length > 0);
          await lock.release();
          expect(await (await fastForward(first, [app, other])).json()).toMatchObject({ id: 7 });

          await fastForward(locks.acquire(KEY), [app, other]);
          const second = await fastForward(fetch(url, { method: 'POST' }), [app, other]);
          // Retry-After is the time that the request has waited, and the default of waitMs is 20 s.
          expect([second.status, second.headers.get('Retry-After')]).toEqual([423, expect.stringMatching(/^2[01]$/)]);
        } finally {
          startTicker();
        }
      }),
    );
  });
});

function startTicker(): void {
  ticker = setInterval(() => jest.advanceTimersByTime(10), 10);
}

/**
 * Advances the fake time in steps of 50 ms until the promise has settled. Redis answers each application between two
 * steps, so that no command times out, however slow the machine is.
 */
async function fastForward<T>(promise: Promise<T>, apps: readonly INestApplication[]): Promise<T> {
  const result = trackPromise(promise);
  while (result.state === 'pending') {
    await askRedis(apps);
    await jest.advanceTimersByTimeAsync(50);
  }
  return promise;
}

/** Resolves when Redis has answered a command of each application, and so all commands that were sent before. */
function askRedis(apps: readonly INestApplication[]): Promise<unknown> {
  return Promise.all(apps.map((app) => app.get(LockService).inspect(KEY)));
}
