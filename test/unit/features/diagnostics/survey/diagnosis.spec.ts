import { describe, expect, it } from '@jest/globals';
import type { ProcessSnapshot } from '../../../../../lib/features/diagnostics/reports/process-report.js';
import { diagnose as diagnoseSnapshot } from '../../../../../lib/features/diagnostics/survey/diagnosis.js';
import type { Snapshot } from '../../../../../lib/features/diagnostics/survey/snapshot.interface.js';
import { sumOperations } from '../../../../../lib/features/diagnostics/survey/sum-operations.js';
import { calls, calm, holds, job, NOW, process, queue, run, waits } from './snapshots.js';

const diagnose = (snapshot: Snapshot) =>
  diagnoseSnapshot({ ...snapshot, operations: sumOperations(snapshot.processes) });

const blog = { process: { application: 'blog', host: 'web-4', pid: 1, operation: undefined } };
const ship = waits('stock:3', 'Orders.ship', { heldKeys: ['order:7'] });
const move = waits('order:7', 'Stock.move', { heldKeys: ['stock:3'] });

/** web-1 holds a key for which nobody waits, and web-2 was refused four times. */
function refusing(holder: Partial<ProcessSnapshot>, queueFacts = {}, refusal = calls('busy', 'order:7', 4)): Snapshot {
  return {
    ...calm,
    processes: [process('web-1', holder), process('web-2', refusal)],
    queues: [queue('order:7', { waiters: 0, waitingMs: 0, ...queueFacts })],
  };
}
const holding = (facts = {}): Partial<ProcessSnapshot> => ({ holding: [holds('order:7', 'Orders.ship', facts)] });
const crowded = { omitted: { waiting: 0, holding: 900 } };

const incidents: readonly [name: string, now: Partial<Snapshot>, sentences: readonly string[]][] = [
  [
    'a holder for which calls are refused',
    refusing(holding()),
    ['`Orders.ship` on web-1 has held `order:7` for 10 s, and 4 calls found it busy.'],
  ],
  ['a full semaphore', refusing(holding(), { holderCount: 3 }), ['found it busy. The key has 3 holders.']],
  ['several readers', refusing(holding(), { holderCount: 2, isShared: true }), ['The key has at least 2 holders.']],
  ['a holder that had no room in its report', refusing(crowded), ['for 9 s, and 4 calls found it busy.']],
  [
    'refusals that began before the hold',
    refusing(holding(), {}, calls('busy', 'order:7', 4, { firstAgoMs: 59_000 })),
    ['4 calls found it busy in the last 60 s.'],
  ],
  ['a key that tries to forge markup', { queues: [queue('a`b\u001b')] }, ['has held `a\\u{60}b\\u{1b}` for']],
  [
    'the error of a failed run',
    { jobs: [job([run(25, 'failed')], { lastError: { id: '25', text: 'Error: no `rows`' } })] },
    ['failed on web-3 after 40 s. Error: no \\u{60}rows\\u{60}'],
  ],
  [
    'a job that no replica schedules',
    { jobs: [job([], { nextTick: NOW - 3_600_000 })] },
    ['is overdue by 60 minutes.'],
  ],
  [
    'another prefix while this process is idle',
    { self: process('web-1').process, processes: [process('web-2', { namespace: 'prefix other' })] },
    ['web-2 runs shop, too'],
  ],
  [
    'a run that crashed',
    { jobs: [job([run(25, 'running'), run(24, 'crashed'), run(23, 'completed')])] },
    ['`Reports.sendDaily` of 2020-12-24 06:00 UTC crashed with web-3 after 40 s.'],
  ],
  [
    'a tick that was missed just now',
    { jobs: [job([run(25, 'completed'), run(24, 'missed', { startedAt: NOW })])] },
    ['`Reports.sendDaily` of 2020-12-24 06:00 UTC ran on no replica.'],
  ],
  [
    'a gap of missed ticks',
    { jobs: [job([run(24, 'missed', { gap: { firstTick: Date.UTC(2020, 11, 20, 6), count: 5 } })])] },
    ['ran on no replica from 2020-12-20 06:00 UTC to 2020-12-24 06:00 UTC (5 ticks).'],
  ],
  [
    'a run that keeps causing skips',
    { skips: [{ job: 'import', key: 'import', count: 4, since: Date.UTC(2020, 11, 24, 6, 0, 0, 17), ...blog }] },
    ['`import` was skipped 4 times, because an earlier run is still going on at web-4.'],
  ],
  [
    'two applications that share a job',
    { jobs: [job([run(25, 'completed'), run(24, 'completed', blog), run(23, 'completed')])] },
    ['The applications blog and shop share the ticks of `Reports.sendDaily`.'],
  ],
  ['an application that was renamed', { jobs: [job([run(25, 'completed', blog), run(24, 'completed')])] }, []],
  ['a run that failed long before one that is done', { jobs: [job([run(25, 'completed'), run(24, 'failed')])] }, []],
  [
    'a holder that hangs',
    { processes: [process('web-1', { holding: [holds('order:7', 'Orders.ship')] })], queues: [queue('order:7')] },
    ['`Orders.ship` on web-1 has held `order:7` for 10 s, while 1 caller waits.'],
  ],
  [
    'a holder that hangs in a process without reports',
    { queues: [queue('order 7', { waiters: 3 })] },
    ['`Orders.ship` on web-1 has held `order 7` for 9 s, while 3 callers wait.'],
  ],
  [
    'a lock that its caller has not released',
    {
      processes: [process('web-1', { holding: [holds('order:7', 'Orders.ship', { hasBody: false })] })],
      queues: [queue('order:7')],
    },
    ['`Orders.ship` on web-1 acquired `order:7` 10 s ago and has not released it, while 1 caller waits.'],
  ],
  [
    'a deadlock of two processes',
    {
      processes: [process('web-1', { waiting: [ship] }), process('web-2', { waiting: [move], ageMs: 2_500 })],
      queues: [queue('order:7'), queue('stock:3')],
    },
    [
      'Deadlock: `Orders.ship` on web-1 holds `order:7` and waits for `stock:3`, `Stock.move` on web-2 holds `stock:3` and waits for `order:7`.',
    ],
  ],
  [
    'a deadlock of three processes',
    {
      processes: ['a', 'b', 'c'].map((key, index) =>
        process(`web-${index + 1}`, { waiting: [waits('bca'[index]!, `${key}.run`, { heldKeys: [key] })] }),
      ),
    },
    [
      'Deadlock: `a.run` on web-1 holds `a` and waits for `b`, `b.run` on web-2 holds `b` and waits for `c`, `c.run` on web-3',
    ],
  ],
  [
    'a blocked event loop',
    {
      processes: [
        process('web-1'),
        process('web-2', { pauses: { count: 3, longestMs: 11_000 }, ...calls('lost', 'a', 10) }),
      ],
    },
    ['10 of 10 calls of `Orders.pay` (100 %) lost the lock in the last five minutes.'],
  ],
  [
    'a process that was cut off from the backend',
    { processes: [process('web-1'), process('web-2', calls('lost', 'order:7', 12))] },
    ['Example key: `order:7`. The last one lost the lock 2 s ago on web-2.'],
  ],
  [
    'a single skip that an old run has caused',
    { skips: [{ job: 'import', key: 'import', count: 1, since: NOW - 86_400_000 }] },
    ['`import` was skipped once, because'],
  ],
  [
    'a paused process',
    {
      processes: [
        process('web-1'),
        process('web-2', { ageMs: 8_000, holding: [holds('order:7', 'Orders.ship'), holds('order:8', 'Orders.ship')] }),
      ],
      queues: ['order:7', 'order:8'].map((key) => queue(key, { holderProcesses: [process('web-2').process] })),
    },
    ['web-2 has been silent for 8 s, and holds `order:7` and 1 other key.'],
  ],
  [
    'a silent process, and no slow holder, for a key that it took after its last report',
    refusing({ ageMs: 12_000 }, { waiters: 1 }, calls('timedOut', 'order:7', 3)),
    ['web-1 has been silent for 12 s, and holds `order:7`.'],
  ],
  [
    'a silent process, and no slow holder, if calls are only refused, as they are behind minHoldMs',
    refusing({ ageMs: 12_000 }),
    ['web-1 has been silent for 12 s, although it was using locks.'],
  ],
  [
    'the long hold of a process whose predecessor is silent',
    {
      processes: [process('web-1', holding()), process('web-1', { id: 'old', ageMs: 20_000 })],
      queues: [queue('order:7')],
    },
    ['web-1 ended without a shutdown 20 s ago', 'has held `order:7` for 10 s, while 1 caller waits.'],
  ],
  [
    'no key for a silent process whose restarted container may have just taken it',
    { processes: [process('web-1', { ageMs: 9_000 })], queues: [queue('order:7', { heldMs: 1_000 })] },
    ['web-1 has been silent for 9 s, although it was using locks.'],
  ],
  [
    'the only process, which has gone silent and held nothing',
    { processes: [process('web-1', { ageMs: 9_000 })] },
    ['web-1 has been silent for 9 s, although it was using locks.'],
  ],
  [
    'a process that was killed and restarted',
    { processes: [process('web-1'), process('web-1', { id: 'old', ageMs: 9_000 })] },
    ['web-1 ended without a shutdown 9 s ago, and has been restarted.'],
  ],
  [
    'only the backend if it refuses the reports, too',
    { probeError: 'out of memory', processes: [process('web-1', { ageMs: 9_000 })] },
    ['Redis answers reads, but a test lock has failed: out of memory.'],
  ],
  [
    'a slow backend',
    { processes: [process('web-1', { latencyMs: 800 }), process('web-2', { latencyMs: 700 })] },
    ['Redis answers web-1 in 800 ms.'],
  ],
  [
    'a backend that does not answer',
    { backendError: 'no response within 2000 ms' },
    ['Redis does not answer: no response within 2000 ms.'],
  ],
  [
    'a backend that restarted without its data',
    {
      processes: ['web-1', 'web-2'].map((host) => process(host, calls('lost', 'order:7', 1, { reason: 'forgotten' }))),
    },
    ['Redis has forgotten locks that were held, such as that on `order:7`.'],
  ],
  [
    'the same application with another prefix',
    { processes: [process('web-1'), process('web-2', { namespace: 'prefix other' })] },
    ['web-2 runs shop, too, but keeps its locks elsewhere (prefix other).'],
  ],
  [
    'another version with the same prefix',
    { processes: [process('web-1'), process('web-2', { version: '2.0.0' })] },
    ['Several versions of nestjs-locked share these locks: 1.0.0 on web-1, 2.0.0 on web-2.'],
  ],
];

const healthy: readonly [name: string, now: Partial<Snapshot>][] = [
  ['no lock', {}],
  ['refusals on a busy key with short holds', refusing({ ...holding({ heldMs: 4_000 }), ageMs: 3_000 })],
  ['refusals during minHoldMs', refusing({})],
  ['refusals of the key of a leader', refusing(holding({ isLeader: true }))],
  ['refusals of a reserved key', refusing(crowded, { isReserved: true })],
  ['a refusal early in a long hold', refusing(holding(), {}, calls('busy', 'order:7', 4, { lastAgoMs: 7_000 }))],
  ['refusals by a claim that was only just seen', refusing(crowded, { observedMs: 0 })],
  [
    'the waiters and the latency of a process that has stopped',
    {
      processes: [
        process('web-1', { state: 'stopped', latencyMs: 900, waiting: [waits('a', 'A.b', { waiterCount: 500 })] }),
      ],
    },
  ],
  [
    '20,000 keys that are held for hours',
    { processes: [process('web-1', { holding: [holds('a', 'A.b', { heldMs: 9e6 })] })] },
  ],
  [
    'a leader, and two processes that want to lead next',
    {
      processes: [
        process('web-1', { holding: [holds('leader', 'Mail.send', { heldMs: 9e6, isLeader: true })] }),
        ...['web-2', 'web-3'].map((host) =>
          process(host, { waiting: [waits('leader', 'Mail.send', { waitingMs: 9e6, isLeaderCandidate: true })] }),
        ),
      ],
      queues: [queue('leader', { heldMs: 9e6, waitingMs: 9e6, waiters: 2 })],
    },
  ],
  ['a queue whose holders change', { queues: [queue('order:7', { heldMs: 40, waitingMs: 9_000, waiters: 50 })] }],
  ['a long queue whose holders change', { queues: [queue('order:7', { heldMs: 40, waiters: 500 })] }],
  ['a short wait', { queues: [queue('order:7', { heldMs: 3_000, waitingMs: 2_000 })] }],
  [
    'two waits that look like a circle, but were not at the same time',
    {
      processes: [
        process('web-1', { waiting: [{ ...ship, waitingMs: 1_000 }], ageMs: 3_000 }),
        process('web-2', { waiting: [{ ...move, waitingMs: 1_000 }], ageMs: 100 }),
      ],
    },
  ],
  ['a process that has gone idle', { processes: [process('web-1', { state: 'idle', ageMs: 9_000 })] }],
  ['a job that was marked as removed', { jobs: [job([run(1, 'failed')], { schedule: null })] }],
  [
    'a run of two hours, like the one before',
    { jobs: [job([run(25, 'running', { ranMs: 7.2e6 }), run(24, 'completed', { ranMs: 7e6 })])] },
  ],
  [
    'another application with another prefix',
    {
      processes: [
        process('web-1'),
        process('web-2', {
          namespace: 'prefix other',
          process: { application: 'bank', host: 'web-2', pid: 1, operation: undefined },
        }),
      ],
    },
  ],
  ['a lock that was freed by hand', { processes: [process('web-1', calls('lost', 'a', 1, { reason: 'forced' }))] }],
];

const getSeverity = (now: Partial<Snapshot>): string | undefined => diagnose({ ...calm, ...now })[0]?.severity;

describe('the diagnosis', () => {
  it.each(incidents)('names %s, and says what to do', (_name, now, sentences) => {
    const findings = diagnose({ ...calm, ...now });
    expect(findings.map(({ sentence }) => sentence)).toEqual(sentences.map((part) => expect.stringContaining(part)));
    for (const { remedy, title } of findings) {
      expect(remedy).toMatch(/^[A-Z].{30,}\.$/);
      // The page shortens only the code in a title, so the other words must fit into its line.
      expect(title.replaceAll(/`.*?`/g, '')).toMatch(/^.{10,70}$/);
    }
  });

  it('cuts a long key after a word, and puts no period after a message that was cut', () => {
    const key = 'search for '.repeat(20);
    expect(diagnose({ ...calm, queues: [queue(key)] })[0]?.sentence).toMatch(/`(search for )+search…` for 9 s/);
    expect(diagnose({ ...calm, backendError: 'it is…' })[0]?.sentence).toBe('Redis does not answer: it is…');
  });

  it('names the remedy for each kind of lock that a shutdown has cut off', () => {
    const [finding] = diagnose({ ...calm, processes: [process('web-1', calls('lost', 'a', 1, { reason: 'closed' }))] });
    expect(finding?.remedy).toMatch(/method.*`drainMs`.*leader.*`lock\.signal`.*`tryAcquire\(\)`.*`run\(\)`/);
  });

  it.each(healthy)('raises no alarm for %s', (_name, now) => {
    expect(diagnose({ ...calm, ...now })).toEqual([]);
  });

  it.each<[string, (agoMs: number) => Partial<ProcessSnapshot>]>([
    ['a lost lock', (agoMs) => calls('lost', 'a', 1, { lastAgoMs: agoMs })],
    ['a forgotten lock', (agoMs) => calls('lost', 'a', 1, { lastAgoMs: agoMs, reason: 'forgotten' })],
    ['a failed leader', (agoMs) => ({ leaderFailures: [{ key: 'a', error: 'Error', ledMs: 1, agoMs }] })],
  ])('raises an alarm for %s for four minutes, even if the process has stopped since', (_name, getFacts) => {
    const getState = (agoMs: number): Partial<Snapshot> => ({
      processes: [process('web-1', { ...getFacts(agoMs - 100_000), state: 'stopped', ageMs: 100_000 })],
    });
    expect(getSeverity(getState(239_000))).toMatch(/warning|critical/);
    expect(getSeverity(getState(240_000))).toBe('notice');
  });

  const timedOut = (lastAgoMs: number) => calls('timedOut', 'order:7', 3, { lastAgoMs });
  const skipping = (ranMs: number) => [
    { job: 'import', key: 'import', count: 4, blockingRunId: 'abc', since: NOW - ranMs },
  ];
  const silent = (facts: Partial<ProcessSnapshot>) => [process('web-1', { ageMs: 9_000, activeMs: 0, ...facts })];

  it.each<[string, string | undefined, Partial<Snapshot>]>([
    ['timeouts behind short holds', 'warning', refusing(holding({ heldMs: 900 }), {}, timedOut(1_000))],
    ['timeouts behind a long hold', 'warning', refusing(holding(), {}, timedOut(1_000))],
    ['timeouts a minute ago', 'notice', refusing(holding({ heldMs: 900 }), {}, timedOut(59_000))],
    ['refusals without a wait', 'notice', refusing(holding({ heldMs: 170_000 }))],
    [
      'refusals without a wait for minutes',
      'warning',
      refusing(holding({ heldMs: 190_000 }), {}, calls('busy', 'order:7', 1, { firstAgoMs: 0, lastAgoMs: 0 })),
    ],
    ['patient waiters', 'notice', { queues: [queue('order:7', { heldMs: 170_000 })] }],
    ['patient waiters for minutes', 'warning', { queues: [queue('order:7', { heldMs: 180_000, waitingMs: 180_000 })] }],
    ['skipped ticks', 'notice', { skips: skipping(170_000) }],
    ['skipped ticks for minutes', 'warning', { skips: skipping(180_000) }],
    [
      'skipped ticks of a job that always takes that long',
      'notice',
      { skips: skipping(600_000), jobs: [job([run(24, 'completed', { ranMs: 500_000 })], { job: 'import' })] },
    ],
    [
      'a loss at maxHoldMs',
      'warning',
      { processes: [process('web-1', calls('lost', 'a', 1, { reason: 'max-hold' }))] },
    ],
    ['a pause without a loss', 'notice', { processes: [process('web-1', { pauses: { count: 1, longestMs: 9_000 } })] }],
    ['a slow backend', 'notice', { processes: [process('web-1', { latencyMs: 800 })] }],
    [
      'a failed run before a success',
      'warning',
      { jobs: [job([run(25, 'completed'), run(24, 'failed', { startedAt: NOW - 60_000 })])] },
    ],
    ['silence after a single call', 'notice', { processes: silent({}) }],
    ['silence after seconds of calls', 'warning', { processes: silent({ activeMs: 3_000 }) }],
    ['silence with a waiter', 'warning', { processes: silent({ waiting: [waits('a', 'A.b')] }) }],
    ['silence with a holder', 'warning', { processes: silent(holding()) }],
  ])('rates %s as %s', (_name, severity, now) => {
    expect(getSeverity(now)).toBe(severity);
  });

  it('advises to free a key only in a warning, and never that of a reservation', () => {
    const reserved = refusing(crowded, { isReserved: true }, timedOut(0));
    const [notice, warning, ofReservation] = [refusing(holding()), refusing(holding(), {}, timedOut(0)), reserved].map(
      (each) => diagnose(each)[0],
    );
    expect(notice).toMatchObject({ isHanging: false, remedy: expect.not.stringMatching(/free/i) });
    expect(warning).toMatchObject({
      isHanging: true,
      sentence: expect.stringContaining('10 s, and 3 calls timed out.'),
    });
    expect(ofReservation).toMatchObject({ isHanging: false, remedy: expect.stringContaining('a reserved key') });
  });

  it.each([
    ['a read lock', 'the other holders keep it', true],
    ['a semaphore', 'the next caller gets it', false],
  ])('says of the release of one holder of %s that %s', (_mode, text, isShared) => {
    const [finding] = diagnose(refusing(holding(), { holderCount: 2, isShared }, timedOut(0)));
    expect(finding?.remedy).toContain(text);
  });

  it('names a leader that has lost its lock and keeps its key, although no call waits', () => {
    const holder = { holding: [holds('order:7', 'Orders.lead', { isLeader: true, isLost: true })] };
    const snapshot = {
      ...calm,
      queues: [queue('order:7', { waiters: 0, waitingMs: 0 })],
      processes: [process('web-1', holder)],
    };
    expect(diagnose(snapshot)).toMatchObject([
      { severity: 'warning', isHanging: true, sentence: expect.stringMatching(/Orders.lead.+has lost the lock/) },
    ]);
  });

  it('names only the holder that hangs, but each operation that times out behind short holds of one key', () => {
    const canceling = process('web-3', calls('timedOut', 'order:7', 2, { operation: 'Orders.cancel' }));
    const diagnoseHold = (heldMs: number): unknown => {
      const snapshot = refusing(holding({ heldMs }), {}, timedOut(0));
      return diagnose({ ...snapshot, processes: [...snapshot.processes, canceling] });
    };
    expect(diagnoseHold(9_000)).toMatchObject([{ kind: 'long-hold', keys: ['order:7'] }]);
    expect(diagnoseHold(900)).toMatchObject([{ operation: 'Orders.pay' }, { operation: 'Orders.cancel' }]);
  });

  it('names the holder that causes the timeouts, beside an older hold of its operation', () => {
    const holder = { holding: [holds('order:1', 'Orders.ship', { heldMs: 20_000 }), holds('order:7', 'Orders.ship')] };
    const snapshot = refusing(holder, {}, timedOut(0));
    expect(diagnose({ ...snapshot, queues: [queue('order:1'), ...snapshot.queues] })).toMatchObject([
      { kind: 'long-hold', severity: 'warning', keys: ['order:7'] },
    ]);
  });

  it('takes no holder for hanging if calls time out on many keys', () => {
    const others = [1, 2].map((id) => process(`web-${id + 2}`, calls('timedOut', `order:${id}`, 3)));
    const snapshot = refusing(holding(), {}, timedOut(0));
    expect(diagnose({ ...snapshot, processes: [...snapshot.processes, ...others] })).toMatchObject([
      { kind: 'timeouts', severity: 'warning' },
      { kind: 'long-hold', severity: 'notice', remedy: expect.stringContaining('a slow service') },
    ]);
  });

  it('describes the frequent failure of an operation, and keeps the advice about its single loss', () => {
    const processes = [process('web-1', calls('lost', 'a', 1)), process('web-2', calls('failed', 'b', 40))];
    expect(diagnose({ ...calm, processes })).toMatchObject([
      { kind: 'failed-calls', keys: ['b'], remedy: expect.stringContaining('check what they wrote') },
    ]);
    expect(diagnose({ ...calm, processes: processes.slice(1), backendError: 'down' })).toMatchObject([
      { kind: 'backend-down' },
    ]);
  });

  describe('the remedy for an operation with two kinds of failures', () => {
    const FAILURES = [
      { outcome: 'lost', key: 'expired', reason: 'lease-expired', advice: 'the connection of web-expired' },
      { outcome: 'lost', key: 'paused', reason: 'lease-expired', advice: 'web-paused, which did not run for 12 s' },
      { outcome: 'lost', key: 'slow', reason: 'max-hold', advice: 'maxHoldMs' },
      { outcome: 'lost', key: 'cut', reason: 'closed', advice: 'drainMs' },
      { outcome: 'failed', key: 'down', reason: undefined, advice: 'check that server' },
      { outcome: 'timedOut', key: 'busy', reason: undefined, advice: 'waitMs' },
      { outcome: 'timedOut', key: 'reserved', reason: undefined, advice: 'reservation' },
    ] as const;
    const SUBJECTS = { lost: 'lost the lock', failed: 'failed', timedOut: 'timed out' };
    const pairs = FAILURES.flatMap((frequent) =>
      FAILURES.filter(({ outcome }) => outcome !== frequent.outcome).map((rare) => ({ frequent, rare })),
    );
    const report = ({ outcome, key, reason }: (typeof FAILURES)[number], count: number): ProcessSnapshot =>
      process(`web-${key}`, {
        ...calls(outcome, key, count, { reason }),
        ...(key === 'paused' && { pauses: { count: 1, longestMs: 12_000 } }),
      });

    it.each(pairs)('says which calls it means: $frequent.key and $rare.key', ({ frequent, rare }) => {
      const queues = [queue('reserved', { isReserved: true, waiters: 0, waitingMs: 0 })];
      const findings = diagnose({ ...calm, queues, processes: [report(frequent, 5), report(rare, 1)] });
      const remedy = findings.find(({ operation }) => operation === 'Orders.pay')?.remedy ?? '';
      const parts = remedy.split(/(?=The calls that )/);
      const findPart = ({ outcome }: typeof rare): string | undefined =>
        parts.find((part) => part.startsWith(`The calls that ${SUBJECTS[outcome]}`));
      expect(parts).toHaveLength(2);
      expect(findPart(frequent)).toContain(frequent.advice);
      expect(findPart(rare)).toContain(rare.advice);
      // The sentence of the finding names only the keys of the frequent failure.
      expect(findPart(rare)).toContain(`\`${rare.key}\``);
    });
  });

  it('does not say that a read-only Redis does not answer, if a write has failed the reads that were sent with it', () => {
    const reason = "READONLY You can't write against a read only replica.";
    expect(diagnose({ ...calm, backend: 'redis', backendError: reason })).toMatchObject([
      { kind: 'backend-refuses-locks', severity: 'critical', sentence: `Redis is read-only: ${reason}` },
    ]);
  });

  it('tells applications that share a job on purpose how to say so', () => {
    const jobs = [job([run(25, 'completed'), run(24, 'completed', blog), run(23, 'completed')])];
    expect(diagnose({ ...calm, jobs })).toMatchObject([
      { kind: 'shared-job', remedy: expect.stringContaining('on purpose, set the option `application`') },
    ]);
  });

  it('offers the key of a job only if the run that causes the skips holds it', () => {
    const diagnoseSkips = (claim: string): unknown =>
      diagnose({ ...calm, queues: [queue('import', { claim, waiters: 0, waitingMs: 0 })], skips: skipping(180_000) });
    expect(diagnoseSkips('abc')).toMatchObject([{ keys: ['import'], isHanging: true }]);
    expect(diagnoseSkips('other')).toMatchObject([{ keys: [], isHanging: false }]);
  });
});
