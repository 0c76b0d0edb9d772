import { describe, expect, it } from '@jest/globals';
import type {
  HoldingCaller,
  ProcessSnapshot,
  ReportedLoss,
  WaitingCaller,
} from '../../../lib/diagnostics/process-report.js';
import type { RunSnapshot } from '../../../lib/dashboard/job-runs.js';
import { diagnose, type QueueSnapshot, type Snapshot } from '../../../lib/dashboard/diagnosis.js';

const calm: Snapshot = {
  at: 100_000,
  backend: 'redis',
  backendError: undefined,
  processes: [],
  queues: [],
  runs: [],
  skips: [],
};

function process(host: string, facts: Partial<ProcessSnapshot> = {}): ProcessSnapshot {
  return {
    version: '0.1.0',
    owner: { application: 'shop', host, pid: 1, operation: undefined },
    waiting: [],
    holding: [],
    losses: [],
    lossCount: 0,
    pauses: { count: 0, longestMs: 0 },
    latencyMs: 2,
    lastRenewalAgoMs: 500,
    ageMs: 1_000,
    namespace: undefined,
    ...facts,
  };
}

function waits(key: string, operation: string, facts: Partial<WaitingCaller> = {}): WaitingCaller {
  return { key, operation, waitingMs: 8_000, waiterCount: 1, heldKeys: [], isLeaderCandidate: false, ...facts };
}

function holds(key: string, operation: string, facts: Partial<HoldingCaller> = {}): HoldingCaller {
  return { key, operation, heldMs: 9_000, hasBody: true, hasNoDeadline: false, ...facts };
}

function lost(key: string, facts: Partial<ReportedLoss> = {}): ReportedLoss {
  return {
    key,
    operation: 'Orders.ship',
    reason: 'lease-expired',
    agoMs: 5_000,
    lateMs: 0,
    unconfirmedMs: 9_900,
    ...facts,
  };
}

/** The queue of a key that web-1 holds. */
function queue(key: string, facts: Partial<QueueSnapshot> = {}): QueueSnapshot {
  const owner = { application: 'shop', host: 'web-1', pid: 1, operation: 'Orders.ship' };
  return { key, owner, isReserved: false, heldMs: 9_000, waiters: 1, waitingMs: 8_000, ...facts };
}

/** A run of long ago, on web-3. */
function run(day: number, outcome: RunSnapshot['outcome'], facts: Partial<RunSnapshot> = {}): RunSnapshot {
  const owner = { application: 'shop', host: 'web-3', pid: 1, operation: undefined };
  return {
    job: 'Reports.sendDaily',
    id: String(day),
    tick: Date.UTC(2020, 11, day, 6),
    attempt: 1,
    outcome,
    ranMs: 40_000,
    owner,
    startedAt: 0,
    ...facts,
  };
}

const blog = { owner: { application: 'blog', host: 'web-4', pid: 1, operation: undefined } };
const ship = waits('stock:3', 'Orders.ship', { heldKeys: ['order:7'] });
const move = waits('order:7', 'Stock.move', { heldKeys: ['stock:3'] });

const incidents: readonly [name: string, now: Partial<Snapshot>, sentences: readonly string[]][] = [
  [
    'a run that died',
    { runs: [run(25, 'running'), run(24, 'crashed'), run(23, 'completed')] },
    ['`Reports.sendDaily` of 2020-12-24 06:00 UTC crashed with web-3 after 40 s.'],
  ],
  [
    'a tick that was missed just now',
    { runs: [run(25, 'completed'), run(24, 'missed', { startedAt: Date.now() })] },
    ['`Reports.sendDaily` of 2020-12-24 06:00 UTC ran on no replica.'],
  ],
  [
    'a gap of missed ticks',
    { runs: [run(24, 'missed', { gap: { firstTick: Date.UTC(2020, 11, 20, 6), count: 5 } })] },
    ['ran on no replica from 2020-12-20 06:00 UTC to 2020-12-24 06:00 UTC (5 ticks).'],
  ],
  [
    'a run that keeps causing skips',
    { skips: [{ job: 'import', count: 4, since: Date.UTC(2020, 11, 24, 6, 0, 0, 17), ...blog }] },
    ['`import` was skipped 4 times, because the run of 2020-12-24 06:00 UTC is still going on at web-4.'],
  ],
  [
    'two applications that share a job',
    { runs: [run(25, 'completed'), run(24, 'completed', blog), run(23, 'completed')] },
    ['The applications blog and shop share the ticks of `Reports.sendDaily`.'],
  ],
  ['an application that was renamed', { runs: [run(25, 'completed', blog), run(24, 'completed')] }, []],
  ['a run that died and was repeated', { runs: [run(24, 'completed', { attempt: 2 }), run(24, 'crashed')] }, []],
  ['a run that failed long before one that is done', { runs: [run(25, 'completed'), run(24, 'failed')] }, []],
  [
    'a holder that hangs',
    { processes: [process('web-1', { holding: [holds('order:7', 'Orders.ship')] })], queues: [queue('order:7')] },
    ['`Orders.ship` on web-1 has held order:7 for 10 s, while 1 caller waits.'],
  ],
  [
    'a holder that hangs in a process without reports',
    { queues: [queue('order 7', { waiters: 3 })] },
    ['`Orders.ship` on web-1 has held "order 7" for 9 s, while 3 callers wait.'],
  ],
  [
    'a lock that its caller has not released',
    {
      processes: [process('web-1', { holding: [holds('order:7', 'Orders.ship', { hasBody: false })] })],
      queues: [queue('order:7')],
    },
    ['`Orders.ship` on web-1 acquired order:7 10 s ago and has not released it, while 1 caller waits.'],
  ],
  [
    'a deadlock of two processes',
    {
      processes: [process('web-1', { waiting: [ship] }), process('web-2', { waiting: [move], ageMs: 2_500 })],
      queues: [queue('order:7'), queue('stock:3')],
    },
    [
      'Deadlock: `Orders.ship` on web-1 holds order:7 and waits for stock:3, `Stock.move` on web-2 holds stock:3 and waits for order:7.',
    ],
  ],
  [
    'a deadlock of three processes',
    {
      processes: ['a', 'b', 'c'].map((key, index) =>
        process(`web-${index + 1}`, { waiting: [waits('bca'[index]!, `${key}.run`, { heldKeys: [key] })] }),
      ),
    },
    ['Deadlock: `a.run` on web-1 holds a and waits for b, `b.run` on web-2 holds b and waits for c, `c.run` on web-3'],
  ],
  [
    'a blocked event loop',
    { processes: [process('web-1'), process('web-2', { pauses: { count: 3, longestMs: 11_000 }, lossCount: 10 })] },
    ['web-2 did not run for 11 s, 3 times in five minutes, and lost 10 locks.'],
  ],
  [
    'a paused process',
    {
      processes: [
        process('web-1'),
        process('web-2', { ageMs: 8_000, holding: [holds('order:7', 'Orders.ship'), holds('order:8', 'Orders.ship')] }),
      ],
      queues: [queue('order:7')],
    },
    ['web-2 has been silent for 8 s, and holds order:7 and 1 other key.'],
  ],
  [
    'a slow backend',
    { processes: [process('web-1', { latencyMs: 800 }), process('web-2', { latencyMs: 700 })] },
    ['Redis answers in 800 ms.'],
  ],
  [
    'a slow network of one process',
    { processes: [process('web-1', { latencyMs: 2_000 }), process('web-2'), process('web-3')] },
    ['web-1 waits 2 s for an answer of redis.'],
  ],
  [
    'a backend that does not answer',
    { backendError: 'no response within 2000 ms' },
    ['Redis does not answer: no response within 2000 ms.'],
  ],
  [
    'a backend that restarted without its data',
    {
      processes: ['web-1', 'web-2'].map((host) =>
        process(host, { losses: [lost('order:7', { reason: 'not-found', unconfirmedMs: 3_000 })], lossCount: 1 }),
      ),
    },
    ['Redis has forgotten 2 locks that were held, such as that on order:7.'],
  ],
  [
    'the same application with another prefix',
    { processes: [process('web-1'), process('web-2', { namespace: 'prefix other' })] },
    ['web-2 runs shop, too, but keeps its locks elsewhere (prefix other).'],
  ],
  [
    'another version with the same prefix',
    { processes: [process('web-1'), process('web-2', { version: '1.4.0' })] },
    ['Several versions of nestjs-locked share these locks: 0.1.0 on web-1, 1.4.0 on web-2.'],
  ],
];

const healthy: readonly [name: string, now: Partial<Snapshot>][] = [
  ['no lock', {}],
  [
    '20,000 keys that are held for hours',
    { processes: [process('web-1', { holding: [holds('a', 'A.b', { heldMs: 9e6 })] })] },
  ],
  [
    'a leader, and two processes that want to lead next',
    {
      processes: [
        process('web-1', { holding: [holds('leader', 'Mail.send', { heldMs: 9e6, hasNoDeadline: true })] }),
        ...['web-2', 'web-3'].map((host) =>
          process(host, { waiting: [waits('leader', 'Mail.send', { waitingMs: 9e6, isLeaderCandidate: true })] }),
        ),
      ],
      queues: [queue('leader', { heldMs: 9e6, waitingMs: 9e6, waiters: 2 })],
    },
  ],
  ['a queue whose holders change', { queues: [queue('order:7', { heldMs: 40, waitingMs: 9_000, waiters: 50 })] }],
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
  [
    'a process that ended without a word, and held nothing',
    { processes: [process('web-1'), process('web-2', { ageMs: 9_000 })] },
  ],
  [
    'another application with another prefix',
    {
      processes: [
        process('web-1'),
        process('web-2', {
          namespace: 'prefix other',
          owner: { application: 'bank', host: 'web-2', pid: 1, operation: undefined },
        }),
      ],
    },
  ],
  ['a lock that was freed by hand', { processes: [process('web-1', { losses: [lost('a', { reason: 'forced' })] })] }],
];

describe('the diagnosis', () => {
  it.each(incidents)('names %s, and says what to do', (_name, now, sentences) => {
    const findings = diagnose({ ...calm, ...now });
    expect(findings.map(({ sentence }) => sentence)).toEqual(sentences.map((part) => expect.stringContaining(part)));
    for (const { remedy } of findings) expect(remedy).toMatch(/^[A-Z].{30,}\.$/);
  });

  it.each(healthy)('raises no alarm for %s', (_name, now) => {
    expect(diagnose({ ...calm, ...now })).toEqual([]);
  });

  it.each([
    ['will be empty', 1_200, '1,000 callers wait for room:4. At this pace, its queue will be empty in 50 s.'],
    ['does not get shorter', 1_000, '1,000 callers wait for room:4. They do not get fewer.'],
  ])('says when a long queue %s', (_name, callersBefore, sentence) => {
    const snapshot = (at: number, callers: number): Snapshot => {
      const waiting = [waits('room:4', 'Rooms.book', { waiterCount: callers })];
      return { ...calm, at, processes: [process('web-1', { waiting })], queues: [queue('room:4', { heldMs: 30 })] };
    };
    const [finding] = diagnose(snapshot(20_000, 1_000), [calm, snapshot(10_000, callersBefore)]);
    expect(finding?.sentence).toBe(sentence);
  });

  it('explains a long queue behind a reservation, and does not call the reservation hanging', () => {
    expect(diagnose({ ...calm, queues: [queue('seat:7', { isReserved: true, waiters: 100 })] })).toMatchObject([
      { sentence: '100 callers wait for seat:7.', remedy: expect.stringContaining('is reserved'), isHanging: false },
    ]);
  });
});
