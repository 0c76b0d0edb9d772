import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { INTERNALS } from '../../../../../lib/core/api/internals.js';
import { LockManager } from '../../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../../lib/entries/memory.js';
import { buildViewModel } from '../../../../../lib/features/dashboard/view-model.js';
import { type ProcessReport, serializeReport } from '../../../../../lib/features/diagnostics/reports/process-report.js';
import { LockScanner } from '../../../../../lib/features/diagnostics/survey/lock-scanner.js';
import { surveyOnce } from '../../../../../lib/features/diagnostics/survey/survey-once.js';
import type { ViewModel } from '../../../../../lib/features/diagnostics/survey/survey.interface.js';
import { buildQueueView, buildVerdict } from '../../../../../lib/features/diagnostics/survey/views.js';
import { advanceSeconds, freezeTime } from '../../../../support/applications/apps.js';
import { trackPromise } from '../../../../support/backends/test-cluster.js';
import { calls, holds, process } from './snapshots.js';

let backend: MemoryBackend;
let locks: LockManager;
let scanners: readonly LockScanner[];
beforeEach(() => {
  freezeTime();
  backend = new MemoryBackend();
  locks = new LockManager({ backend, drainMs: 0 });
  scanners = [new LockScanner('default', locks)];
});
afterEach(() => locks.close());

async function store(name: string, value: string): Promise<void> {
  await backend.records.write(name, { value, ttlMs: 3_600_000 }, (await backend.records.read(name))?.version);
}

/** Stores a report for the process of `locks`. */
function report(facts: Partial<ProcessReport>): Promise<void> {
  return store('report/own', serializeReport({ ...process('own'), process: locks[INTERNALS].process!, ...facts }));
}

async function viewAfter(seconds: number): Promise<ViewModel> {
  await advanceSeconds(seconds);
  await scanners[0]!.refreshForViewer('', undefined);
  return buildViewModel(scanners, '', undefined, 'default');
}

describe('the view model', () => {
  it('reads only the keys that a page shows, however many are locked', async () => {
    for (let number = 0; number < 20_001; number += 1) await locks.acquire(`seat:${number}`);
    const inspect = jest.spyOn(backend, 'inspect');
    const headline = 'Nothing is wrong. More than 20,000 keys locked.';
    expect(await viewAfter(0)).toMatchObject({ state: 'ok', headline, keys: { isTruncated: true } });
    expect(inspect).toHaveBeenCalledTimes(50);
  });

  it.each([
    ['', 4, ['a', 'b', 'b:1', 'c']],
    ['b', 2, ['b', 'b:1']],
    ['b:', 1, ['b:1']],
    ['c', 1, ['c']],
    ['aa', 0, []],
    ['d', 0, []],
  ])('shows the keys with the prefix "%s"', async (prefix, matching, keys) => {
    for (const key of ['c', 'b:1', 'a', 'b']) await locks.acquire(key);
    await viewAfter(0);
    const view = buildViewModel(scanners, prefix, undefined, 'default');
    expect(view.keys).toMatchObject({ matching, rows: keys.map((key) => ({ key })) });
  });

  it('puts a key that hangs before a crashed replica, and the live replica before the dead one', async () => {
    await store('report/dead', serializeReport(process('0-dead')));
    await locks.acquire('order:7');
    await advanceSeconds(120);
    const holding = [holds('order:7', 'Orders.ship', { heldMs: 120_000 })];
    await report({ holding, ...calls('timedOut', 'order:7', 11, { lastAgoMs: 0 }) });
    expect(await viewAfter(0)).toMatchObject({
      headline: '2 problems: long hold (`order:7`), and 1 more.',
      findings: [{ kind: 'long-hold' }, { kind: 'silent-process', severity: 'warning' }],
      processes: [{ state: 'working' }, { state: 'silent' }],
      keys: { rows: [{ refused: 11, timedOut: 11 }] },
      operations: [{ totals: { busy: 0, timedOut: 11 } }],
    });
  });

  it('explains the row for the ticks of a job', async () => {
    const names = ['Reports.send', 'Reports.send (tick)'];
    await report({ operations: names.map((name) => ({ name, counts: { ran: [1] }, failures: [] })) });
    const descriptions = (await viewAfter(0)).operations.map(({ description }) => description);
    expect(descriptions).toEqual([undefined, expect.stringContaining('each scheduled run')]);
  });

  it('waits for a report of unknown age to change, and takes a long silence from the clock', async () => {
    const list = backend.records.list.bind(backend.records);
    jest.spyOn(backend.records, 'list').mockImplementation(async function* (prefix) {
      for await (const record of list(prefix)) yield { ...record, isAgeUnknown: true };
    });
    await report({});
    expect(await viewAfter(0)).toMatchObject({ state: 'incomplete', gaps: [{ kind: 'unwatched' }] });
    await report({ writtenAt: Date.now() - 300_000 });
    expect(await viewAfter(2)).toMatchObject({ state: 'ok', findings: [] });
    expect(await viewAfter(5)).toMatchObject({ findings: [{ kind: 'silent-process', severity: 'notice' }] });
  });

  it('is incomplete while a listing fails, and for a long hold of a process without a report', async () => {
    jest.spyOn(backend, 'list').mockImplementationOnce(() => {
      throw new Error('denied');
    });
    await locks.acquire('a');
    expect((await viewAfter(0)).gaps).toMatchObject([{ sentence: expect.stringContaining('could not be listed') }]);
    expect(await viewAfter(2)).toMatchObject({ state: 'ok' });
    expect(await viewAfter(9)).toMatchObject({ state: 'incomplete', gaps: [{ kind: 'unreported' }] });
  });

  it('does not list a key that has become free since the listing', async () => {
    await locks.acquire('held');
    jest.spyOn(backend, 'list').mockImplementation(async function* () {
      yield* ['free', 'held'];
    });
    const { headline, keys } = await viewAfter(0);
    expect([headline, keys]).toMatchObject([
      'Nothing is wrong. 1 key locked.',
      { matching: 1, rows: [{ key: 'held' }] },
    ]);
  });

  it.each([
    ['25 calls found it busy', calls('busy', 'a', 25)],
    ['25 calls timed out', calls('timedOut', 'a', 25, { lastAgoMs: 70_000 })],
  ])('neither raises an alarm nor denies it if a notice says that %s', async (text, refusals) => {
    await locks.acquire('a');
    await report({ holding: [holds('a', 'A.b', { heldMs: 90_000 })], ...refusals });
    const remedy = expect.not.stringMatching(/no call|nothing/i);
    expect(await viewAfter(0)).toMatchObject({
      state: 'ok',
      headline: 'No urgent problem. 1 notice. 1 key locked.',
      findings: [{ sentence: expect.stringContaining(text), remedy }],
    });
    await store('report/future', '{"format":99}');
    expect((await viewAfter(2)).headline).toBe('No urgent problem found so far, but not everything was checked.');
  });

  it.each([
    ['No urgent problem', 'a forced release', calls('lost', 'a', 1, { reason: 'forced' })],
    ['No urgent problem', 'all calls of a method were refused', calls('busy', 'a', 25)],
    [
      'Nothing is wrong',
      'refusals behind short holds',
      { operations: [{ name: 'A.b', counts: { ran: [9], busy: [25] }, failures: [] }] },
    ],
  ])('says "%s" after %s', async (text, _name, facts) => {
    await report(facts);
    expect(await viewAfter(0)).toMatchObject({ state: 'ok', headline: `${text}. 0 keys locked.`, findings: [] });
  });

  it('counts a key in the headline that was locked after the listing, as the table does', async () => {
    jest.spyOn(backend, 'list').mockImplementation(async function* () {
      yield* [];
    });
    await locks.acquire('a');
    await report(calls('busy', 'a', 1));
    expect(await viewAfter(0)).toMatchObject({ headline: 'No urgent problem. 1 key locked.', keys: { matching: 1 } });
  });

  it('counts the callers of the selected key that came after the scan, and the rows that it leaves out', async () => {
    const scanner = new LockScanner('default', locks);
    await scanner.refreshForViewer('', 'pool');
    for (let count = 0; count < 25; count++) await locks.acquire('pool', { mode: { limit: 25 } });
    void trackPromise(locks.acquire('pool', { waitMs: 600_000 }));
    await advanceSeconds(0.5);
    await scanner.refreshForViewer('', 'pool');
    expect(buildQueueView(scanner, 'pool')).toMatchObject({
      waiters: 1,
      summary: '25 holders, 1 caller waiting. The first 20 of 26 rows are shown.',
    });
  });

  it('counts a reservation and the run under it as one holder', async () => {
    await locks.reserve('seat', { owner: 'ann', ttlMs: 60_000 });
    const { keys } = await locks.runWithReservation({ key: 'seat', owner: 'ann' }, () => viewAfter(0));
    expect(keys.rows).toMatchObject([{ holderCount: 1 }]);
  });

  it('puts a refusing holder first, keeps its start, and offers to release long holds except leaders', async () => {
    for (const key of ['leader', 'long', 'short', 'z']) await locks.acquire(key);
    const holding = [holds('leader', 'A.b', { isLeader: true }), holds('long', 'A.b'), holds('z', 'A.b')];
    const facts = {
      holding: [...holding, holds('short', 'A.b', { heldMs: 9 })],
      ...calls('timedOut', 'z', 5, { lastAgoMs: 0 }),
    };
    await report(facts);
    const { findings, keys, state } = await viewAfter(0);
    expect(state).toBe('warning');
    expect(keys.rows.map((row) => [row.key, row.refused, row.holder?.canRelease])).toEqual([
      ['z', 5, true],
      ['leader', 0, false],
      ['long', 0, true],
      ['short', 0, false],
    ]);
    await advanceSeconds(2);
    await report(facts);
    expect((await viewAfter(0)).findings).toMatchObject([{ id: findings[0]?.id, since: findings[0]?.since }]);
  });

  it('shows the failure of the 150th job first, with its error and its earlier outcomes', async () => {
    const tick = Date.now();
    for (let number = 101; number <= 250; number += 1) {
      const recent = [{ id: 'r', tick, startedAt: tick, outcome: number < 250 ? 'completed' : 'failed' }];
      const lastError = number < 250 ? undefined : { id: 'r', text: 'Error: no rows' };
      const record = { format: 1, revision: 1, cursor: tick, schedule: 'once', running: [], trail: 'cx' };
      await store(`job/${number}`, JSON.stringify({ ...record, recent, lastError }));
    }
    const { headline, jobs } = await viewAfter(0);
    expect([headline, jobs.total, jobs.rows.length]).toEqual(['1 problem: failed run (`250`).', 150, 100]);
    expect(jobs.rows[0]).toMatchObject({ job: '250', severity: 'warning', error: { text: 'Error: no rows', tick } });
    expect(jobs.rows[0]?.runs.map(({ outcome }) => outcome)).toEqual(['crashed', 'completed', 'failed']);
  });

  it('aligns the buckets of a report with the present, and drops those that have become too old', async () => {
    const busy = [4, 3, ...Array.from({ length: 27 }, () => 0), 9];
    await report({ operations: [{ name: 'A.b', counts: { busy }, failures: [] }], bucketAgeMs: 9_000 });
    const { figures, operations } = await viewAfter(2);
    expect([figures.busy.value, figures.busy.points.slice(-4)]).toEqual([7, [0, 3, 4, 0]]);
    expect(operations).toMatchObject([{ operation: 'A.b', totals: { busy: 7 } }]);
  });
});

describe('surveyOnce', () => {
  async function watch(): Promise<{ seconds: number; kinds: readonly string[] }> {
    const survey = surveyOnce(locks, { needsVerdict: true });
    const startedAt = Date.now();
    let hasEnded = false;
    void survey.finally(() => (hasEnded = true));
    for (let steps = 0; steps < 100; steps += 1) {
      // A scan yields to the event loop several times, which must not take any of the frozen time.
      for (let turns = 0; turns < 5; turns += 1) await advanceSeconds(0);
      if (hasEnded) break;
      await advanceSeconds(1);
    }
    return {
      seconds: (Date.now() - startedAt) / 1_000,
      kinds: buildVerdict([await survey]).findings.map(({ kind }) => kind),
    };
  }

  it('returns at once if nothing is going on', async () => {
    expect(await watch()).toEqual({ seconds: 0, kinds: [] });
  });

  it('watches a report that looks new until it is silent, and ignores the internal keys in it', async () => {
    await locks.acquire('a');
    await report({ holding: [holds('a', 'A.b'), holds('nestjs-locked:tick:job@1', 'A.b')] });
    expect(await watch()).toEqual({ seconds: 7, kinds: ['silent-process'] });
  });

  it('watches a contended holder without a report for five seconds', async () => {
    await locks.acquire('a');
    void trackPromise(locks.acquire('a'));
    await advanceSeconds(6);
    expect(await watch()).toEqual({ seconds: 5, kinds: ['long-hold'] });
  });
});
