import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { MovableClock } from '../../../support/time/movable-clock.js';
import { until } from '../../../support/time/until.js';
import { SampleProcess } from './sample-process.js';

const TICK_MS = 10_000;
const TICKS = 60;

/** Offset of the clock of each replica, in ms. */
const CLOCKS = [0, -2_000];

describe('sample 02-cron-once with two replicas whose clocks are 2 s apart', () => {
  const clocks: MovableClock[] = [];
  const replicas: SampleProcess[] = [];
  let redis: RedisServer;

  beforeAll(async () => {
    redis = await startRedisServer();
    for (const _ of CLOCKS) clocks.push(new MovableClock({ monotonic: true }));
    forwardTo(Date.now());
    const tellTime = join(import.meta.dirname, 'tell-time.mjs');
    const started = clocks.map(({ env }) =>
      SampleProcess.start('02-cron-once', { ...env, REDIS_URL: redis.url }, [tellTime]),
    );
    replicas.push(...(await Promise.all(started)));
    // Otherwise the moved clocks would let the check of each replica time out.
    await until('Redis has answered each replica', async () => {
      const clients = String(await redis.admin.client('LIST'));
      return (clients.match(/ cmd=eval/g) ?? []).length >= replicas.length;
    });
  });
  afterAll(async () => {
    for (const replica of replicas) await replica.stop();
    for (const clock of clocks) clock.remove();
    await redis?.stop();
  });

  it('runs a job with @OnOneInstance exactly once at each of 60 ticks, and the others up to twice', async () => {
    const start = Math.ceil(Date.now() / 1_000) * 1_000;
    const first = Math.ceil(start / TICK_MS + 0.5) * TICK_MS;
    const ticks = Array.from({ length: TICKS }, (_, n) => first + n * TICK_MS);
    for (let time = start + 1_000; time < ticks.at(-1)! + TICK_MS; time += 1_000) await passUntil(time);

    expect(ticks.map((tick) => runsOf('once', tick))).toEqual(ticks.map(() => 1));
    for (const job of ['apart', 'everywhere']) {
      expect([job, Math.max(...ticks.map((tick) => runsOf(job, tick)))]).toEqual([job, 2]);
    }
    expect(replicas.flatMap(({ lines }) => lines).filter((line) => / (WARN|ERROR) /.test(line))).toEqual([]);
  });

  /** Moves the clocks forward, and waits until both replicas have run their due timers and Redis has answered them. */
  async function passUntil(time: number): Promise<void> {
    forwardTo(time);
    // Twice, because an answer of Redis may cause another request.
    for (let round = 0; round < 2; round += 1) {
      await Promise.all(replicas.map((replica) => replica.request('time')));
      await redis.admin.ping();
    }
    await Promise.all(replicas.map((replica) => replica.request('time')));
  }

  function forwardTo(time: number): void {
    const now = Date.now();
    for (const [index, clock] of clocks.entries()) clock.move((time + CLOCKS[index]! - now) / 1_000);
  }

  function runsOf(job: string, tick: number): number {
    const line = `${job}: the report of ${new Date(tick).toISOString()}`;
    return replicas.flatMap(({ lines }) => lines).filter((each) => each === line).length;
  }
});
