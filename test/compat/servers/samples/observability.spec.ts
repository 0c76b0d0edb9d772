import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type RedisServer, startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';
import { type HttpResponse, fetchOnce, send } from './http.js';
import { SampleProcess } from './sample-process.js';

const DASHBOARD = join(import.meta.dirname, '../../../../sample/08-observability/grafana-dashboard.json');

/** One series of the metrics for Prometheus. */
interface Series {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

describe('sample 08-observability', () => {
  let redis: RedisServer;
  let sample: SampleProcess;

  beforeAll(async () => {
    redis = await startRedisServer();
    sample = await SampleProcess.start('08-observability', { REDIS_URL: redis.url });
    // The sample waits only 100 ms for a lock, which is too short for its first connection.
    await until('the sample has connected', async () => String(await redis.admin.client('LIST')).includes(' cmd=eval'));
  });
  afterAll(async () => {
    await sample?.stop();
    await redis?.stop();
  });

  it('exports metrics that match the responses and the events', async () => {
    const first = await slowShipment('3', 3_000);
    const others = ['3', '3', '1', '2'].map((id) => send('POST', `${sample.url}/orders/${id}/shipment`));
    const statuses = (await Promise.all([first.answer, ...others])).map(({ status }) => status);
    expect(statuses.toSorted()).toEqual([201, 201, 201, 423, 423]);

    const operation = { lock_operation: 'OrdersService.ship', lock_service: 'default', lock_system: 'redis' };
    const busy = { ...operation, error_type: 'busy' };
    await until('all locks are released', async () => (await happened('lock_held')) === 0);
    const series = await scrape();
    expect(total(series, 'lock_wait_duration_count', operation)).toBe(5);
    expect(total(series, 'lock_wait_duration_count', busy)).toBe(2);
    expect(total(series, 'lock_not_acquired_total', busy)).toBe(2);
    expect(total(series, 'lock_hold_duration_count', operation)).toBe(3);
    expect(total(series, 'lock_hold_duration_sum', operation)).toBeGreaterThan(3.9);
    await agreesWithEvents();
  });

  it('has a dashboard that uses only exported metrics and labels', async () => {
    await causeFailures();
    const exported = await scrape();
    const names = new Set(exported.map(({ name }) => name));
    const labels = new Set(['le', ...exported.flatMap((series) => Object.keys(series.labels))]);
    const queries = queriesOf(JSON.parse(readFileSync(DASHBOARD, 'utf8')));
    expect(queries.length).toBeGreaterThan(8);
    for (const query of queries) {
      const { metrics, by } = namedIn(query);
      expect(metrics).not.toEqual([]);
      for (const metric of metrics) expect([...names]).toContain(metric);
      for (const label of by) expect([...labels]).toContain(label);
    }
  });

  it('is healthy only while Redis is', async () => {
    const health = (): Promise<HttpResponse> => send('GET', `${sample.url}/health`);
    await until('the sample is healthy', async () => (await health()).status === 200);
    await redis.kill();
    const { status, body } = await health();
    expect([status, body]).toMatchObject([503, { error: { locks: { status: 'down', backend: 'redis' } } }]);
    await redis.restart();
    await until('the sample is healthy again', async () => (await health()).status === 200);
  });

  /** Causes a lost lock, a failed renewal and a failed release, because a metric is exported after its first event. */
  async function causeFailures(): Promise<void> {
    const gone = await slowShipment('4', 5_000);
    await redis.admin.flushall();
    expect((await gone.answer).status).toBe(500);

    const silence = await slowShipment('5', 6_000);
    redis.pause();
    await until('a renewal has failed', async () => (await happened('lock_renewal_failures_total')) > 0);
    await silence.answer;
    await until('a release has failed', async () => (await happened('lock_release_failures_total')) > 0);
    redis.resume();
  }

  async function happened(name: string): Promise<number> {
    return total(await scrape(), name);
  }

  /** Starts a shipment, and resolves when it holds its lock. */
  async function slowShipment(id: string, ms: number): Promise<{ readonly answer: Promise<HttpResponse> }> {
    const answer = send('POST', `${sample.url}/orders/${id}/shipment?ms=${ms}`);
    await until('the lock is held', async () => (await happened('lock_held')) === 1);
    return { answer };
  }

  /** Compares the metrics with the events. No other call may acquire or release a lock meanwhile. */
  async function agreesWithEvents(): Promise<void> {
    const { body } = await send('GET', `${sample.url}/orders/tally`);
    const counts = body as Record<string, number>;
    const count = (...types: string[]): number => types.reduce((sum, type) => sum + (counts[type] ?? 0), 0);
    const series = await scrape();
    const acquired = count('acquired', 'handed-off');
    expect(total(series, 'lock_hold_duration_count')).toBe(count('released'));
    expect(total(series, 'lock_not_acquired_total')).toBe(count('acquire-failed'));
    expect(total(series, 'lock_wait_duration_count')).toBe(acquired + count('acquire-failed'));
    expect(total(series, 'lock_held')).toBe(acquired - count('released'));
    expect(total(series, 'lock_waiting')).toBe(0);
  }

  async function scrape(): Promise<readonly Series[]> {
    const response = await fetchOnce(`${sample.url}/metrics`);
    const lines = (await response.text()).split('\n').filter((line) => line.startsWith('lock_'));
    return lines.map((line) => {
      const [, name, labels, value] = /^(\w+)\{(.*)\} (\S+)/.exec(line)!;
      const pairs = [...labels!.matchAll(/(\w+)="([^"]*)"/g)].map(([, label, text]) => [label, text]);
      return { name: name!, labels: Object.fromEntries(pairs), value: Number(value) };
    });
  }
});

function total(series: readonly Series[], name: string, labels: Readonly<Record<string, string>> = {}): number {
  const matching = series.filter(
    (each) => each.name === name && Object.entries(labels).every(([label, text]) => each.labels[label] === text),
  );
  return matching.reduce((sum, { value }) => sum + value, 0);
}

/** Returns all Prometheus queries in a part of a dashboard. */
function queriesOf(part: unknown): string[] {
  if (typeof part !== 'object' || part === null) return [];
  return Object.entries(part).flatMap(([name, value]) =>
    (name === 'expr' || name === 'query') && typeof value === 'string' && value !== 'prometheus'
      ? [value]
      : queriesOf(value),
  );
}

function namedIn(query: string): { readonly metrics: string[]; readonly by: string[] } {
  const by = [...query.matchAll(/by \(([^)]*)\)|(\w+)=~?"|, (\w+)\)$/g)].flatMap(([, list, matched, last]) =>
    (list ?? matched ?? last ?? '').split(/, */),
  );
  const metrics = [...query.matchAll(/\b(\w+)(?=\{|, lock_service\))/g)].map(([, name]) => name!);
  return { metrics, by: by.filter((label) => !label.includes('$')) };
}
