import { INTERNAL_KEY_PREFIX, MAX_KEY_BYTES } from '../../../core/api/keys.js';
import type { Call, CallResult, LockObserver, Loss } from '../../../core/api/lock-observer.interface.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { truncate } from '../../../errors/messages.js';
import type { Clock } from '../../../utils/clock.js';
import { isSkippingJob } from '../../jobs/records/job-operations.js';
import { type Classification, classifyCall, type KnownErrors } from './classify-call.js';
import { KeyExamples } from './key-examples.js';
import {
  BUCKET_MS,
  compareOperations,
  type Failure,
  HISTORY_WINDOW_MS,
  mapOutcomes,
  OTHER_OPERATIONS,
  type Outcome,
  OUTCOMES,
  shiftBuckets,
  TICK_SUFFIX,
  UNNAMED_OPERATION,
} from './operation-report.js';
import type { ProcessReport } from './process-report.js';

/** The calls of further operations are counted together. */
const MAX_OPERATIONS = 100;
const MAX_NAME_LENGTH = 200;
/** A process that has noticed a loss within this time was renewing its lease on time. */
const MAX_ON_TIME_DELAY_MS = 1_000;

// A call may pass on an error of another lock service, so all counters share these.
const countedErrors = new WeakSet<object>();
const lossReasons = new WeakMap<object, Failure['reason']>();
const KNOWN_ERRORS: KnownErrors = {
  isCounted: (error) => countedErrors.has(error),
  getLossReason: (error) => lossReasons.get(error),
};

/** The calls of one operation. See `OperationReport`. */
interface Operation {
  counts: Record<Outcome, number[]>;
  readonly failures: Map<string, { readonly failure: Failure; readonly at: number }>;
}

/** Counts the calls of a lock manager of the last five minutes, by operation and outcome. */
export class CallCounter implements LockObserver {
  private readonly operations = new Map<string, Operation>();
  private readonly examples = new KeyExamples();
  private bucketStartedAt: number;
  private calls = 0;
  private failedCalls = 0;

  constructor(private readonly clock: Clock) {
    this.bucketStartedAt = clock.now();
  }

  /** The number of all calls so far. */
  get callCount(): number {
    return this.calls;
  }

  /** The number of all calls so far that had one of the `FAILURE_OUTCOMES`. */
  get failureCount(): number {
    return this.failedCalls;
  }

  onLost({ error, lateMs }: Loss): void {
    const isForgotten = error.reason === 'not-found' && lateMs < MAX_ON_TIME_DELAY_MS;
    lossReasons.set(error, isForgotten ? 'forgotten' : error.reason);
  }

  onCallEnded(call: Call, result: CallResult): void {
    const isTick = call.key?.startsWith(INTERNAL_KEY_PREFIX) === true;
    const classified = classifyCall(call, result, KNOWN_ERRORS);
    // The method of a job may have a lock of its own. If the key of a tick is taken, another replica runs the tick.
    const name = this.findName(`${call.request.operation ?? UNNAMED_OPERATION}${isTick ? TICK_SUFFIX : ''}`);
    const maySkip = isTick || isSkippingJob(call.request.operation, call.request.waitMs);
    const outcome = maySkip && classified.outcome === 'timedOut' ? 'busy' : classified.outcome;
    // A call that has run does not read the clock. Its bucket is that of the last poll.
    if (outcome !== 'ran') this.advance();
    const operation = this.getOperation(name);
    const buckets = operation.counts[outcome];
    buckets[0] = (buckets[0] ?? 0) + 1;
    this.calls += 1;
    if (outcome === 'ran') return;

    const now = this.clock.now();
    const failure = outcome === 'busy' ? undefined : toFailure(classified);
    const error = isLockError(classified.error) ? classified.error : undefined;
    if (failure !== undefined) {
      if (error !== undefined) countedErrors.add(error);
      this.failedCalls += 1;
      operation.failures.set(`${failure.outcome} ${failure.reason}`, { failure, at: now });
    }
    const key = error?.key ?? call.key;
    // A candidate for the leadership was not refused.
    const isExpected = outcome === 'busy' && call.request.isLeader;
    if (key === undefined || key.length > MAX_KEY_BYTES || isTick || isExpected) return;
    const isSkip = outcome === 'busy' && maySkip;
    this.examples.add({ operation: name, outcome, reason: failure?.reason, key, ...(isSkip && { isSkip }) }, now);
  }

  /** Starts the buckets that are due, and forgets the operations without a call in the last five minutes. */
  advance(): void {
    const dueCount = Math.floor((this.clock.now() - this.bucketStartedAt) / BUCKET_MS);
    if (dueCount === 0) return;
    this.bucketStartedAt += dueCount * BUCKET_MS;
    for (const [name, operation] of this.operations) {
      operation.counts = mapOutcomes((outcome) => shiftBuckets(operation.counts[outcome], dueCount));
      if (OUTCOMES.every((outcome) => operation.counts[outcome].length === 0)) this.operations.delete(name);
    }
  }

  toReport(): Pick<ProcessReport, 'operations' | 'examples' | 'bucketAgeMs'> {
    this.advance();
    const now = this.clock.now();
    const operations = [...this.operations].map(([name, { counts, failures }]) => ({
      name,
      counts: Object.fromEntries(
        OUTCOMES.flatMap((outcome) => (counts[outcome].length === 0 ? [] : [[outcome, [...counts[outcome]]]])),
      ),
      failures: [...failures.values()]
        .filter(({ at }) => now - at < HISTORY_WINDOW_MS)
        .map(({ at, failure }) => ({ agoMs: Math.round(now - at), ...failure })),
    }));
    const bucketAgeMs = Math.round(now - this.bucketStartedAt);
    return { operations: operations.toSorted(compareOperations), examples: this.examples.list(now), bucketAgeMs };
  }

  private findName(fullName: string): string {
    const name = truncate(fullName, MAX_NAME_LENGTH);
    return this.operations.size < MAX_OPERATIONS || this.operations.has(name) ? name : OTHER_OPERATIONS;
  }

  private getOperation(name: string): Operation {
    let operation = this.operations.get(name);
    if (operation === undefined) {
      operation = { counts: mapOutcomes(() => []), failures: new Map() };
      this.operations.set(name, operation);
    }
    return operation;
  }
}

function toFailure({ error: _error, ...classified }: Classification): Failure | undefined {
  return classified.outcome === 'ran' || classified.outcome === 'busy' ? undefined : classified;
}
