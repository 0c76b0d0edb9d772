import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { LockManager } from '../../../lib/core/index.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import { it, startStandby } from '../../support/backends/test-redis.js';

const CALLS_PER_SECOND = 200;
const SECONDS = 30;
const LAG_MS = 500;

describe('minReplicas with the default options and a standby that lags by half a second', () => {
  it('serves 200 calls a second without a growing backlog, and loses no lock', async (redis) => {
    const { link } = await startStandby(redis);
    link.toClient.delay(LAG_MS);
    const locks = new LockManager({ backend: new RedisBackend({ url: redis.server.url, minReplicas: 1 }) });
    redis.cleanups.push(() => locks.close());
    const held = await Promise.all(Array.from({ length: 50 }, (_, index) => locks.acquire(`held:${index}`)));

    const calls: Promise<number>[] = [];
    const startedAt = performance.now();
    while (calls.length < CALLS_PER_SECOND * SECONDS) {
      const dueAt = startedAt + (calls.length * 1_000) / CALLS_PER_SECOND;
      if (dueAt > performance.now()) await sleep(dueAt - performance.now());
      calls.push(locks.run(`order:${calls.length}`, () => undefined).then(() => performance.now() - dueAt));
    }
    const durations = await Promise.all(calls);

    const third = durations.length / 3;
    const [firstMs, lastMs] = [getMedian(durations.slice(0, third)), getMedian(durations.slice(-third))];
    process.stdout.write(`Median call: ${firstMs} ms in the first third, ${lastMs} ms in the last third\n`);
    expect(lastMs).toBeLessThan(firstMs + LAG_MS);
    expect(held.filter(({ signal }) => signal.aborted)).toEqual([]);
  });
});

function getMedian(values: readonly number[]): number {
  return Math.round(values.toSorted((a, b) => a - b)[values.length >> 1]!);
}
