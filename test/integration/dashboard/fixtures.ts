import type {
  CallerView,
  Figure,
  JobRow,
  KeyRow,
  OperationRow,
  ProcessRow,
  QueueView,
  RunView,
  ViewModel,
} from '../../../lib/features/diagnostics/survey/survey.interface.js';

// The states that the tests of the page and tools/screenshots.mjs show.

const NOW = Date.UTC(2026, 2, 12, 3, 12, 8);
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const service = 'default';
const OUTCOMES: Readonly<Record<string, RunView['outcome']>> = {
  c: 'completed',
  f: 'failed',
  s: 'skipped',
  m: 'missed',
  r: 'running',
};

function createFigure(points: string): Figure {
  const numbers = points.split(' ').map(Number);
  const padded = [...Array.from({ length: 30 - numbers.length }, () => 0), ...numbers];
  return { points: padded, value: numbers.reduce((sum, point) => sum + point) };
}

function createOperation(operation: string, totals: Partial<OperationRow['totals']>): OperationRow {
  return { service, operation, totals: { ran: 0, busy: 0, timedOut: 0, lost: 0, failed: 0, ...totals } };
}

function createKey(
  key: string,
  operation: string,
  process: string,
  durationMs: number,
  rest?: Partial<CallerView>,
): KeyRow {
  const holder = {
    claim: `claim of ${key}`,
    operation,
    process,
    durationMs,
    isHolder: true,
    isLeader: false,
    canRelease: false,
    leaseLeftMs: 8_000,
    token: '48213',
    ...rest,
  };
  return {
    service,
    key,
    isHanging: false,
    waiters: 0,
    refused: 0,
    timedOut: 0,
    holder,
    holderCount: 1,
    isShared: false,
  };
}

/** @param outcomes The first letter of the outcome of each run, oldest first. */
function createJob(job: string, schedule: string, everyMs: number, outcomes: string, ranMs: number): JobRow {
  const latestTick = NOW - (NOW % everyMs);
  const runs = outcomes.split('').map((letter, index) => ({
    outcome: OUTCOMES[letter] ?? 'unknown',
    tick: latestTick - everyMs * (outcomes.length - 1 - index),
    process: `web-${1 + (index % 3)}`,
    ranMs,
  }));
  return { service, job, schedule, nextRunAt: latestTick + everyMs, isOverdue: false, runs };
}

function createProcess(name: string, ageMs: number, latencyMs: number): ProcessRow {
  const pauses = { count: 0, longestMs: 0 };
  return {
    id: name,
    service,
    name,
    application: 'shop',
    version: '1.0.0',
    namespace: undefined,
    ageMs,
    latencyMs,
    pauses,
    state: 'working',
  };
}

const calmKeys = [
  { ...createKey('stock:1042', 'Stock.reserve', 'web-2', 84), waiters: 1 },
  createKey('mail:outbox', 'Outbox.poll', 'web-3', 5 * HOUR, { isLeader: true }),
  createKey('order:4718', 'Orders.pay', 'web-1', 310),
  createKey('seat:12a', 'Seats.hold', 'web-2', 3 * MINUTE, {
    reservation: { owner: 'user:81', expiresAt: NOW + 7 * MINUTE },
  }),
];
const cartJob = createJob('Carts.expire', '*/5 * * * * UTC', 5 * MINUTE, 'cccccccccccccccccccc', 420);
const reportJob = createJob('Reports.sendDaily', '0 0 * * * UTC', 24 * HOUR, 'cccccccccccc', 48_000);

export const CALM: ViewModel = {
  state: 'ok',
  headline: 'Nothing is wrong. 4 keys locked.',
  findings: [],
  gaps: [],
  now: NOW,
  services: [service],
  backends: ['redis'],
  figures: {
    ran: createFigure('41 45 52 46 45 57 58 47 46 56 47 59 58 48 46 45 56 47 57 46 45 55 46 47 56 45 44 45 55 44'),
    busy: createFigure('0 0 1 1 0 1 2 1 0 0 1 3 2 1 0 0 0 1 1 0 0 0 1 2 1 0 0 0 1 1'),
    timedOut: createFigure('0'),
    lost: createFigure('0'),
    failed: createFigure('0'),
  },
  operations: [
    createOperation('Stock.reserve', { ran: 872, busy: 21 }),
    createOperation('Orders.pay', { ran: 611 }),
    {
      ...createOperation('Carts.expire (tick)', { ran: 1 }),
      description: 'the lock that keeps each scheduled run on one replica',
    },
  ],
  keys: { matching: 4, isTruncated: false, rows: calmKeys },
  jobs: {
    total: 3,
    rows: [cartJob, createJob('Invoices.export', '0 * * * * UTC', HOUR, 'ccccccfccccccccccccc', 6_200), reportJob],
  },
  processes: [createProcess('web-1', 1_200, 2), createProcess('web-2', 2_100, 1), createProcess('web-3', 1_400, 2)],
};

const hangingKey: KeyRow = {
  ...createKey('order:4711', 'Orders.ship', 'web-1', 128_000, { canRelease: true }),
  severity: 'warning',
  isHanging: true,
  waiters: 3,
  refused: 291,
  timedOut: 291,
};
const exportError = 'Error [ECONNREFUSED]';

export const TROUBLED: ViewModel = {
  ...CALM,
  state: 'warning',
  headline: '2 problems: long hold (`order:4711`), and 1 more.',
  findings: [
    {
      service,
      id: 'long-hold order:4711',
      kind: 'long-hold',
      severity: 'warning',
      since: NOW - 128_000,
      title: '`Orders.ship` has held `order:4711` for 2 minutes',
      sentence: '`Orders.ship` on web-1 has held `order:4711` for 2 minutes, and 291 calls timed out.',
      remedy:
        'Look for what it waits for, such as a request without a timeout. Free the key only if it hangs: ' +
        'the next caller gets it, but the code of this one is not stopped.',
      keys: ['order:4711'],
      isHanging: true,
    },
    {
      service,
      id: 'unsuccessful-run Invoices.export',
      kind: 'unsuccessful-run',
      severity: 'warning',
      since: NOW - (NOW % HOUR),
      title: 'A run of `Invoices.export` has failed',
      sentence: `\`Invoices.export\` of 03:00 UTC failed on web-2 after 1 s. ${exportError}`,
      remedy: 'The log of that replica has the error.',
      keys: [],
      isHanging: false,
      job: 'Invoices.export',
    },
  ],
  figures: { ...CALM.figures, timedOut: createFigure('4 11 17 21 20 25 28 24 27 31 29 28 26') },
  operations: [{ ...createOperation('Orders.cancel', { timedOut: 291 }), severity: 'warning' }, ...CALM.operations],
  keys: {
    matching: 6,
    isTruncated: false,
    rows: [
      hangingKey,
      ...calmKeys.toSpliced(1, 0, createKey('import:catalog', 'Catalog.import', 'web-3', 41_000, { canRelease: true })),
    ],
  },
  jobs: {
    total: 3,
    rows: [
      {
        ...createJob('Invoices.export', '0 * * * * UTC', HOUR, 'ccccccfccccmccccccff', 1_200),
        severity: 'warning',
        error: { text: exportError, tick: NOW - (NOW % HOUR) },
      },
      createJob('Carts.expire', '*/5 * * * * UTC', 5 * MINUTE, 'cccccccccscccccccccr', 128_000),
      reportJob,
    ],
  },
};

/** Five findings of different kinds, in an application with many operations. */
export const CROWDED: ViewModel = {
  ...TROUBLED,
  state: 'critical',
  headline: '4 problems: silent process (`mail:outbox`), and 3 more.',
  findings: [
    {
      service,
      id: 'silent-process:web-3',
      kind: 'silent-process',
      severity: 'critical',
      since: NOW - 8_000,
      title: 'web-3 is silent, and holds 2 keys',
      sentence: 'web-3 has been silent for 8 s, and holds `mail:outbox` and 1 other key.',
      remedy:
        'It is paused, it has died, or its event loop is blocked. Its keys become free when their leases end, ' +
        'and a process that runs again is told of the loss. Restart it if it does not come back.',
      keys: ['mail:outbox', 'import:catalog'],
      isHanging: false,
    },
    ...TROUBLED.findings,
    {
      service,
      id: 'operation:Stock.reserve',
      kind: 'lost-locks',
      severity: 'warning',
      since: NOW - 95_000,
      title: '3 of 896 calls of `Stock.reserve` lost the lock',
      sentence:
        '3 of 896 calls of `Stock.reserve` (less than 1 %) lost the lock in the last five minutes. Example keys: ' +
        '`stock:1042`, `stock:77`, `stock:310`. The last one lost the lock 95 s ago on web-2.',
      remedy:
        'The calls that lost the lock may have overlapped with the next holder, so check what they wrote. At least ' +
        'one was on web-2, which did not run for 12 s. Look for code that blocks its event loop, such as a large ' +
        '`JSON.parse` or a synchronous call. If there is none, the machine was paused or has too little CPU time.',
      keys: ['stock:1042', 'stock:77', 'stock:310'],
      isHanging: false,
      operation: 'Stock.reserve',
    },
    {
      service,
      id: 'operation:Orders.pay',
      kind: 'failed-calls',
      severity: 'notice',
      since: NOW - 4 * MINUTE,
      title: '2 of 614 calls of `Orders.pay` failed',
      sentence:
        '2 of 614 calls of `Orders.pay` (less than 1 %) failed in the last five minutes. Example key: `wallet:81`. ' +
        'The last one failed 3 minutes ago on web-1: Cannot take the lock "wallet:81" inside a transaction, because ' +
        'the lock would be released before the commit, and the next caller would read old data. Take the lock in ' +
        'the caller of the transaction, or leave the transaction where it is started, so that the lock is held…',
      remedy:
        'The calls that failed got an error that names the cause. If a server has failed their requests, check that ' +
        'server and the connection to it.',
      keys: ['wallet:81'],
      isHanging: false,
      operation: 'Orders.pay',
    },
  ],
  operations: [
    ...TROUBLED.operations,
    ...['Wallets.transfer', 'Webhooks.receive', 'Seats.hold'].map((name) => createOperation(name, { ran: 40 })),
  ],
};

export const INCOMPLETE: ViewModel = {
  ...CALM,
  state: 'incomplete',
  headline: 'No problem found so far, but not everything was checked.',
  gaps: [{ kind: 'unreported', sentence: 'The process that holds `order:4718` has written no report.' }],
};

/** Returns the state with the queue of the selected key, as the server does. */
export function selectKey(state: ViewModel, key: string | undefined): ViewModel {
  const row = state.keys.rows.find((candidate) => candidate.key === key);
  if (row?.holder === undefined) return state;
  const waiters = Array.from({ length: row.waiters }, (_, index) => ({
    claim: `waiter ${index}`,
    operation: 'Orders.cancel',
    process: 'web-2',
    durationMs: 1_900 - 600 * index,
    isHolder: false,
    isLeader: false,
    canRelease: false,
    leaseLeftMs: null,
  }));
  const queue: QueueView = { ...row, summary: `${row.waiters} callers waiting.`, claims: [row.holder, ...waiters] };
  return { ...state, queue };
}
