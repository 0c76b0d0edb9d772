import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { fenceTableSql } from 'nestjs-locked/transactions';
import pg from 'pg';
import { TestProcess } from '../../support/processes/test-process.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';
import type { Sample, Settings } from './soak.process.js';

const SAMPLES = 20;
const SAMPLE_INTERVAL_MS = 30_000;
/** The lock of a tick is held for about six minutes, so only the last three minutes show a steady state. */
const STEADY_SAMPLES = 6;
/** The package cron prints this if a tick passes while it computes the time of that tick, as on a busy machine. */
const LATE_TICK = /^\[Cron\] Missed execution deadline /;
const KINDS = [
  ...['lock', 'timeout', 'abort', 'reservation', 'leader', 'transaction', 'schedule'],
  ...['cron', 'interval', 'run-time job', 'leading'],
];

interface Row {
  readonly seconds: number;
  readonly steps: number;
  readonly heapKiB: number;
  readonly handles: number;
  readonly keys: number;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

/** Returns by how much the smallest value of the second half exceeds the largest value of the first half. */
function getGrowth(values: readonly number[]): number {
  const middle = values.length / 2;
  return Math.min(...values.slice(middle)) - Math.max(...values.slice(0, middle));
}

it.concurrent.each(['redis', 'postgres'] as const)(
  'the heap, the handles and the stored keys level off in ten minutes on %s',
  async (kind) => {
    const [postgres, redis] = await Promise.all([startPostgres(), startRedisServer()]);
    const databaseUrl = `postgres://postgres@127.0.0.1:${postgres.port}/postgres`;
    const [pool, client] = [new pg.Pool({ connectionString: databaseUrl }), new Redis(redis.port)];
    const countKeys = async (): Promise<number> =>
      kind === 'redis'
        ? client.dbsize()
        : Number((await pool.query('SELECT count(*) FROM nestjs_locked')).rows[0].count);
    await pool.query(fenceTableSql('postgres'));
    const settings: Settings = { address: { kind, port: { redis, postgres }[kind].port }, databaseUrl };
    const program = join(import.meta.dirname, 'soak.process.ts');
    const replicas = [0, 1].map(() => new TestProcess(program, [JSON.stringify(settings)]));
    const rows: Row[] = [];
    try {
      await until('the replicas have started', () => replicas.every(({ lines }) => lines.includes('ready')));
      for (let number = 1; number <= SAMPLES; number++) {
        await sleep(SAMPLE_INTERVAL_MS);
        const outputs = replicas.map(({ lines }) => lines.filter((line) => !LATE_TICK.test(line)));
        expect(outputs).toEqual([['ready'], ['ready']]);
        const samples = (await Promise.all(replicas.map((replica) => replica.request('sample')))) as Sample[];
        expect(samples.flatMap(({ errors }) => errors)).toEqual([]);
        expect(KINDS.filter((each) => !samples.some(({ done }) => each in done))).toEqual([]);
        const row = {
          seconds: (number * SAMPLE_INTERVAL_MS) / 1_000,
          steps: sum(samples.flatMap(({ done }) => Object.values(done))),
          heapKiB: Math.round(sum(samples.map(({ heapBytes }) => heapBytes)) / 1_024),
          handles: sum(samples.map(({ handles }) => handles)),
          keys: await countKeys(),
        };
        rows.push(row);
        process.stderr.write(`${kind}: ${JSON.stringify(row)}\n`);
      }
    } finally {
      await Promise.all([...replicas.map((replica) => replica.stop()), pool.end(), client.quit()]);
      await Promise.all([postgres.stop(), redis.stop()]);
    }

    // There are 1,200 steps between two samples. The limits notice 200 bytes or a key for each of them, or a few timers.
    const steady = rows.slice(-STEADY_SAMPLES);
    expect(getGrowth(steady.map(({ heapKiB }) => heapKiB))).toBeLessThan(200);
    expect(getGrowth(steady.map(({ handles }) => handles))).toBeLessThan(10);
    expect(getGrowth(steady.map(({ keys }) => keys))).toBeLessThan(200);
  },
  15 * 60_000,
);
