import type { KeyExample } from '../../../../../lib/features/diagnostics/reports/operation-report.js';
import type {
  HoldingCaller,
  ProcessSnapshot,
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
  unreadMs: 0,
  processes: [],
  operations: [],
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
    operations: [],
    bucketAgeMs: 0,
    examples: [],
    omitted: { waiting: 0, holding: 0 },
    activeMs: 60_000,
    id: host,
    recordVersion: '1',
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

/** The queue of a key that web-1 holds. */
export function queue(key: string, facts: Partial<QueueSnapshot> = {}): QueueSnapshot {
  const processInfo = { application: 'shop', host: 'web-1', pid: 1, operation: 'Orders.ship' };
  return {
    key,
    claim: 'abc',
    holderProcesses: [processInfo],
    holderCount: 1,
    isShared: false,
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

/** Returns the part of a report that has these calls on one key. The last one ended a second before the report. */
export function calls(
  outcome: KeyExample['outcome'],
  key: string,
  count: number,
  facts: Partial<KeyExample> = {},
): Pick<ProcessSnapshot, 'operations' | 'examples'> {
  const example = { operation: 'Orders.pay', outcome, key, count, firstAgoMs: 8_000, lastAgoMs: 1_000, ...facts };
  const failures = outcome === 'busy' ? [] : [{ outcome, reason: example.reason, agoMs: example.lastAgoMs }];
  return { operations: [{ name: example.operation, counts: { [outcome]: [count] }, failures }], examples: [example] };
}

export function job(runs: readonly RunSnapshot[], facts: Partial<JobSnapshot> = {}): JobSnapshot {
  return { job: 'Reports.sendDaily', schedule: '0 6 * * *', cursor: NOW, runs, ...facts };
}
