import type {
  HoldingCaller,
  ProcessSnapshot,
  ReportedLoss,
  ReportedRefusal,
  WaitingCaller,
} from '../../../../../lib/features/diagnostics/reports/process-report.js';
import type { JobSnapshot, RunSnapshot } from '../../../../../lib/features/diagnostics/survey/job-runs.js';
import type { QueueSnapshot, Snapshot } from '../../../../../lib/features/diagnostics/survey/snapshot.interface.js';

export const NOW = Date.UTC(2020, 11, 25, 7);

export const calm: Snapshot = {
  at: 100_000,
  backend: 'redis',
  backendError: undefined,
  probeError: undefined,
  processes: [],
  queues: [],
  now: NOW,
  self: undefined,
  jobs: [],
  unreadableJobCount: 0,
  skips: [],
};

export function process(host: string, facts: Partial<ProcessSnapshot> = {}): ProcessSnapshot {
  return {
    version: '1.0.0',
    state: 'working',
    writtenAt: NOW,
    isAgeUnknown: false,
    leaderFailures: [],
    process: { application: 'shop', host, pid: 1, operation: undefined },
    waiting: [],
    holding: [],
    refusals: [],
    omitted: { waiting: 0, holding: 0, refusals: 0 },
    activity: { held: [], waiting: [], refused: [], failed: [], lost: [], newestAgoMs: 0 },
    activeMs: 60_000,
    id: host,
    recordVersion: '1',
    losses: [],
    lossCount: 0,
    pauses: { count: 0, longestMs: 0 },
    latencyMs: 2,
    ageMs: 1_000,
    namespace: undefined,
    ...facts,
  };
}

export function waits(key: string, operation: string, facts: Partial<WaitingCaller> = {}): WaitingCaller {
  return { key, operation, waitingMs: 8_000, waiterCount: 1, heldKeys: [], isLeaderCandidate: false, ...facts };
}

export function holds(key: string, operation: string, facts: Partial<HoldingCaller> = {}): HoldingCaller {
  return { key, operation, heldMs: 9_000, hasBody: true, isLeader: false, ...facts };
}

export function lost(key: string, facts: Partial<ReportedLoss> = {}): ReportedLoss {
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
export function queue(key: string, facts: Partial<QueueSnapshot> = {}): QueueSnapshot {
  const processInfo = { application: 'shop', host: 'web-1', pid: 1, operation: 'Orders.ship' };
  return {
    key,
    claim: 'abc',
    holderProcesses: [processInfo],
    isReserved: false,
    heldMs: 9_000,
    observedMs: 9_000,
    waiters: 1,
    waitingMs: 8_000,
    ...facts,
  };
}

/** A run in December 2020, on web-3. */
export function run(day: number, outcome: RunSnapshot['outcome'], facts: Partial<RunSnapshot> = {}): RunSnapshot {
  const processInfo = { application: 'shop', host: 'web-3', pid: 1, operation: undefined };
  return {
    id: String(day),
    tick: Date.UTC(2020, 11, day, 6),
    outcome,
    ranMs: 40_000,
    process: processInfo,
    startedAt: Date.UTC(2020, 11, day, 6),
    ...facts,
  };
}

/** The last refusal came a second before the report. */
export function refused(key: string, count: number, facts: Partial<ReportedRefusal> = {}): ReportedRefusal {
  return { key, count, firstAgoMs: 8_000, lastAgoMs: 1_000, ...facts };
}

export function job(runs: readonly RunSnapshot[], facts: Partial<JobSnapshot> = {}): JobSnapshot {
  return { job: 'Reports.sendDaily', schedule: '0 6 * * *', cursor: NOW, runs, ...facts };
}
