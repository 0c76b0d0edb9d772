/** The number of keys whose refusals are counted separately. */
export const MAX_REFUSED_KEYS = 1_000;

/** An aborted call counts as a timeout after this wait, because a caller may limit its wait with a signal. */
export const MIN_ABORTED_WAIT_MS = 1_000;

/** The refused calls of one key. The times are monotonic. */
export interface KeyRefusals {
  /** The operation of the latest call. */
  operation: string | undefined;
  count: number;
  readonly firstAt: number;
  lastAt: number;
  /** How many of the calls were willing to wait, so that the refusal is a failure and not what they asked for. */
  timeoutCount: number;
  lastTimeoutAt: number;
}

/** The refusals since the last call of `RefusalCounter.take`. */
export interface RefusalBatch {
  readonly byKey: Map<string, KeyRefusals>;
  /** The number of refused calls whose keys did not fit into `byKey`. */
  overflowCount: number;
}

/**
 * Counts the calls that did not get a key because it was taken. The reporter takes the counts at each poll.
 */
export class RefusalCounter {
  private batch: RefusalBatch | undefined = undefined;

  record(key: string, operation: string | undefined, at: number, isTimeout: boolean): void {
    const batch = (this.batch ??= { byKey: new Map<string, KeyRefusals>(), overflowCount: 0 });
    let refusals = batch.byKey.get(key);
    if (refusals === undefined) {
      if (batch.byKey.size >= MAX_REFUSED_KEYS) return void (batch.overflowCount += 1);
      refusals = { operation, count: 0, firstAt: at, lastAt: at, timeoutCount: 0, lastTimeoutAt: -Infinity };
      batch.byKey.set(key, refusals);
    }
    refusals.operation = operation;
    refusals.count += 1;
    refusals.lastAt = at;
    if (!isTimeout) return;
    refusals.timeoutCount += 1;
    refusals.lastTimeoutAt = at;
  }

  /** Returns the refusals since the last call, or undefined if there were none. */
  take(): RefusalBatch | undefined {
    const { batch } = this;
    this.batch = undefined;
    return batch;
  }
}
