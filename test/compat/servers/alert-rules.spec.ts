// Evaluates the alert rules of the sample with promtool, on series that are written by hand. prometheus-alerts.spec.ts
// shows that a real application produces such series.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { requireProgram } from '../../../tools/requirements.mjs';

const SAMPLE = join(import.meta.dirname, '../../../sample/08-observability');
const RULES = join(SAMPLE, 'alerts.yml');
const SAMPLES_PER_MINUTE = 4;
const LAST_MINUTE = 60;

/** Returns the value of a series in a minute, or undefined if a scrape lacks it. */
type Values = (minute: number) => number | undefined;
type Series = Record<string, Values>;
/** Returns the series of a replica that has an incident in this minute. An incident lasts at most 8 minutes. */
type Incident = (startsAt: number) => Series;

const countOnce =
  (series: string): Incident =>
  (startsAt) => ({
    [series]: (minute) => (minute >= startsAt ? 1 : undefined),
  });
const getElapsed = (minute: number, startsAt: number): number => Math.min(Math.max(0, minute - startsAt), 8);

/** Each minute, 80 calls get their lock. During the incident, 20 more give up, of which some have not waited. */
const giveUp =
  (shareWithoutWait: number): Incident =>
  (startsAt) => {
    const busy =
      (share: number): Values =>
      (minute) =>
        minute >= startsAt ? share * 20 * getElapsed(minute, startsAt) : undefined;
    return {
      'lock_wait_duration_count{lock_operation="a"}': (minute) => 80 * minute,
      'lock_wait_duration_count{lock_operation="a",error_type="busy"}': busy(1),
      'lock_wait_duration_bucket{lock_operation="a",error_type="busy",le="0.1"}': busy(shareWithoutWait),
    };
  };

const hang: Incident = (startsAt) => ({
  'lock_hold_contended{lock_operation="a"}': (minute) =>
    minute < startsAt ? undefined : minute < startsAt + 8 ? 60 * (minute - startsAt) : 0,
});
const skipRepeatedly: Incident = (startsAt) => ({
  'lock_job_repeated_skips_total{lock_job="a"}': (minute) =>
    minute >= startsAt ? 1 + Math.floor(getElapsed(minute, startsAt)) : undefined,
});
const loseLock = countOnce('lock_losses_total{error_type="not-found"}');

const INCIDENTS: [alert: string, name: string, Incident][] = [
  ['LockHolderHangs', 'a hang', hang],
  ['LocksLost', 'a loss', loseLock],
  ['LockBackendFails', 'a failed call', countOnce('lock_not_acquired_total{error_type="backend"}')],
  ['LocksBusy', 'timeouts', giveUp(0)],
  ['JobDidNotRun', 'a crash', countOnce('lock_job_ticks_total{lock_job="a",lock_job_outcome="crashed"}')],
  ['JobDidNotRun', 'repeated skips', skipRepeatedly],
];

/** One process of a replica, which is scraped from the minute `from` until just before the minute `until`. */
interface Process {
  readonly labels: string;
  readonly from?: number;
  readonly until?: number;
  readonly series: Series;
}

/** Returns the input series of promtool. Processes with the same labels continue each other's series. */
function toInput(processes: readonly Process[], hasUp: boolean): { series: string; values: string }[] {
  const samples = new Map<string, (number | undefined)[]>();
  for (const { labels, from = 0, until = Infinity, series } of processes) {
    for (const [name, getValue] of Object.entries<Values>({ ...series, ...(hasUp && { 'up{env="test"}': () => 1 }) })) {
      const id = name.replace('}', `,job="shop",${labels}}`);
      const values = samples.get(id) ?? Array.from({ length: LAST_MINUTE * SAMPLES_PER_MINUTE }, () => undefined);
      samples.set(id, values);
      for (const index of values.keys()) {
        const minute = index / SAMPLES_PER_MINUTE;
        if (minute >= from && minute < until) values[index] = getValue(minute);
      }
    }
  }
  return [...samples].map(([series, values]) => ({
    series,
    values: values.map((value, index) => value ?? (values[index - 1] === undefined ? '_' : 'stale')).join(' '),
  }));
}

type Period = readonly [from: number, until: number, hasResult: boolean];

/** Expects that a query has a result at some time of a period of minutes, or at no time. */
function expectResults(query: string, processes: readonly Process[], periods: readonly Period[], hasUp = true): void {
  const checks = periods.map(([from, until, hasResult]) => ({
    expr: `count(count_over_time((${query})[${until - from}m:15s])) > bool 0`,
    eval_time: `${until}m`,
    exp_samples: hasResult ? [{ labels: '{}', value: 1 }] : [],
  }));
  const tests = [{ interval: '15s', input_series: toInput(processes, hasUp), promql_expr_test: checks }];
  const folder = mkdtempSync(join(tmpdir(), 'alert-rules-'));
  try {
    // JSON is YAML.
    writeFileSync(join(folder, 'test.yml'), JSON.stringify({ rule_files: [RULES], evaluation_interval: '15s', tests }));
    const args = ['test', 'rules', join(folder, 'test.yml')];
    const { status, stdout, stderr } = spawnSync(requireProgram('promtool'), args, { encoding: 'utf8' });
    expect(status === 0 ? '' : `${status} ${stdout}${stderr}`).toBe('');
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const firing = (alert: string): string => `ALERTS{alertname="${alert}",alertstate="firing"}`;
const [A, B] = ['instance="a",pod="a"', 'instance="b",pod="b"'];
/** The first incident is in minute 5, and the second one in minute 31. */
const BOTH_INCIDENTS: Period[] = [
  [0, 4, false],
  [5, 15, true],
  [20, 30, false],
  [31, 41, true],
  [46, 59, false],
];

it('has an incident for each alert', () => {
  const alerts = [...readFileSync(RULES, 'utf8').matchAll(/- alert: (\w+)/g)].map(([, alert]) => alert);
  expect(new Set(INCIDENTS.map(([alert]) => alert))).toEqual(new Set(alerts));
});

describe.each(INCIDENTS)('%s, for %s,', (alert, _name, incident) => {
  it.each([
    ['with another address', B, true],
    ['with the address of the old one', 'instance="a",pod="b"', true],
    ['with the same labels', A, true],
    ['whose metrics are pushed', B, false],
  ])('begins, ends, and begins again on a new replica %s', (_how, labels, hasUp) => {
    const processes = [
      { labels: A, until: 30, series: incident(5) },
      { labels, from: 30.25, series: incident(31) },
    ];
    expectResults(firing(alert), processes, BOTH_INCIDENTS, hasUp);
  });

  it('does not begin again after failed scrapes', () => {
    const processes = [
      { labels: A, until: 30, series: incident(5) },
      { labels: A, from: 31, series: incident(5) },
    ];
    expectResults(firing(alert), processes, [[20, 59, false]]);
  });
});

it('LocksLost begins again for a second loss of the same process', () => {
  const series: Series = {
    'lock_losses_total{error_type="not-found"}': (at) => (at < 5 ? undefined : at < 31 ? 1 : 2),
  };
  expectResults(firing('LocksLost'), [{ labels: A, series }], BOTH_INCIDENTS);
});

it('LocksBusy ignores calls that did not wait', () => {
  expectResults(firing('LocksBusy'), [{ labels: A, series: giveUp(1)(5) }], [[0, 59, false]]);
});

it('the panel "Lost" shows the first loss of each replica', () => {
  type Dashboard = { panels: { title: string; targets: [{ expr: string }] }[] };
  const { panels } = JSON.parse(readFileSync(join(SAMPLE, 'grafana-dashboard.json'), 'utf8')) as Dashboard;
  const [{ expr }] = panels.find(({ title }) => title === 'Lost')!.targets;
  const query = `(${expr.replaceAll('$service', '.*').replaceAll('$__rate_interval', '1m')}) > 0`;
  const processes = [
    { labels: A, series: loseLock(5) },
    { labels: B, series: loseLock(31) },
  ];
  expectResults(query, processes, BOTH_INCIDENTS);
});
