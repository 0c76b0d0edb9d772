import { LockBackendError } from '../errors/lock-backend.error.js';
import { LockLostError } from '../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { LockReentrancyError } from '../errors/lock-reentrancy.error.js';
import { onAbort } from '../utils/abort.js';
import { getRetryDelayMs } from '../utils/backoff.js';
import { MAX_TIMEOUT_MS } from '../utils/clock.js';
import { sleep } from '../utils/sleep.js';
import { type OptionRules, validateOptions } from '../utils/validate-options.js';
import { isRefusal } from './api/assert-not-in-transaction.js';
import { INTERNALS } from './api/internals.js';
import { normalizeKeys } from './api/keys.js';
import type { LeaderTerm } from './api/lock-observer.interface.js';
import type { LeaderOptions, RunOptions } from './api/lock-options.interface.js';
import type { Body, Lock } from './api/lock.interface.js';
import { IS_LEADER, RUN_OPTION_RULES } from './api/options.js';
import type { Runtime } from './runtime/runtime.js';

const LEADER_OPTION_RULES: OptionRules<LeaderOptions> = {
  leaseMs: RUN_OPTION_RULES.leaseMs,
  signal: RUN_OPTION_RULES.signal,
  operation: RUN_OPTION_RULES.operation,
};

/** The delay before a process competes again after an error, in milliseconds. */
const ERROR_DELAY_MS = 1_000;
/** These errors can occur in any election before the body starts, so they are not logged. */
const EXPECTED_ERRORS = [LockBackendError, LockNotAcquiredError, LockLostError];

/** A short `drainMs` is meant for the shutdown, and must not cut off the last step of a leader after a loss. */
const MIN_STOP_TIMEOUT_MS = 10_000;

const TERM_OPTIONS = { reentrant: true, onLost: 'ignore', [IS_LEADER]: true } as const;

/**
 * How one term as the leader ended: the body returned while this process was still the leader (`'completed'`), the body
 * returned after the lock was lost, released or seen as not held, or threw because of a loss (`'stopped'`), or the body
 * threw an error of its own.
 */
type TermResult = 'completed' | 'stopped' | { readonly error: unknown };

/** What differs between a lock manager and the lock service of an application. */
interface ElectionDelegate {
  /** Returns false if this process must never be elected. */
  mayLead(): boolean;
  logError(error: unknown): void;
}

/** Returns after how many milliseconds a leader is overdue if its code still runs, although its lock has ended. */
export function getLeaderStopTimeoutMs(drainMs: number): number {
  return Math.max(drainMs, MIN_STOP_TIMEOUT_MS);
}

/**
 * Competes for the leadership again and again, until a term completes, the caller's signal aborts, or the shutdown
 * begins. See `LockManager.runAsLeader`.
 */
export async function runAsLeader(
  locks: { run<T>(key: string, options: RunOptions, body: Body<T>): Promise<T> },
  runtime: Runtime,
  key: string,
  options: LeaderOptions,
  body: Body<unknown>,
  { mayLead, logError }: ElectionDelegate,
): Promise<void> {
  normalizeKeys(key);
  validateOptions(options, LEADER_OPTION_RULES);
  const stop = new AbortController();
  const abort = (reason: unknown): void => stop.abort(reason);
  const listenerRemovers = [runtime.closingSignal, options.signal].map((signal) => signal && onAbort(signal, abort));
  const runOptions = {
    ...options,
    signal: stop.signal,
    waitMs: Infinity,
    onLost: 'ignore',
    [IS_LEADER]: true,
  } as const;
  let failures = 0;
  try {
    // Wait like a process that is never elected. To resolve or to exit now would look as if the body had completed.
    if (!mayLead()) while (!stop.signal.aborted) await sleep(runtime, MAX_TIMEOUT_MS, stop.signal, true);
    while (!stop.signal.aborted) {
      const term = { key, operation: options.operation };
      let result: TermResult | undefined;
      let termStartedAt: number | undefined;
      try {
        // Acquire the key a second time, reentrantly, and give the body the inner lock. Ending that lock tells the body
        // to stop, while the outer lock keeps the key until the body has really stopped.
        result = await locks.run(key, runOptions, () => {
          termStartedAt = runtime.clock.now();
          return locks.run(key, TERM_OPTIONS, (lock) => runTerm(runtime, term, lock, body, stop.signal));
        });
      } catch (error) {
        if (stop.signal.aborted) return;
        // Only the first attempt can show a mistake of the caller. An error of the body is in `result` instead.
        if (failures === 0 && (error instanceof LockReentrancyError || isRefusal(error))) throw error;
        if (!EXPECTED_ERRORS.some((errorClass) => error instanceof errorClass)) result = { error };
      }
      if (typeof result === 'object') {
        const { error } = result;
        logError(error);
        // Work that is told to stop often ends with an error, such as that of a closed connection.
        if (termStartedAt !== undefined && !stop.signal.aborted) {
          const failure = { ...term, error, ledMs: runtime.clock.now() - termStartedAt };
          runtime.notify((observer) => observer.onLeaderFailed?.(failure));
        }
      }
      if (result === 'completed' || stop.signal.aborted) return;
      // Wait even after a term that has stopped without an error. Otherwise a body that releases its lock at once would
      // cause a busy loop.
      failures = result === 'stopped' ? 1 : failures + 1;
      const delayMs = typeof result === 'object' ? ERROR_DELAY_MS : getRetryDelayMs(runtime, failures);
      await sleep(runtime, delayMs, stop.signal, true);
    }
  } finally {
    listenerRemovers.forEach((removeListener) => removeListener?.());
  }
}

/** Runs the body for one term, and aborts `lock.signal` whenever the body has to stop. */
async function runTerm(
  runtime: Runtime,
  term: LeaderTerm,
  lock: Lock,
  body: Body<unknown>,
  stopSignal: AbortSignal,
): Promise<TermResult> {
  const internals = lock[INTERNALS];
  const removeAbortListener = onAbort(stopSignal, () => internals.requestStop(new LockLostError(lock.key, 'closed')));
  internals.onEnd((loss) => {
    runtime.notify((observer) => observer.onLeaderStopping?.(term));
    // The body has released the lock to step down. The microtask lets `release` report first that the lock was held.
    if (loss === undefined) queueMicrotask(() => internals.markLost(new LockLostError(lock.key, 'released')));
  });
  // After a clock jump, `held` is false for a moment. A body that has seen that may return although it is not done.
  let result: TermResult = 'completed';
  internals.onSeenAsNotHeld(() => (result = 'stopped'));
  // Disable `await using`, which would release the lock just before the body returns. The release would look like
  // stepping down, so this process would compete again instead of finishing.
  internals.disableDispose();
  try {
    await body(lock);
    return internals.loss === undefined ? result : 'stopped';
  } catch (error) {
    const { loss } = internals;
    const isCausedByLoss = loss !== undefined && (error === loss || (error as Error | undefined)?.cause === loss);
    return isCausedByLoss ? 'stopped' : { error };
  } finally {
    removeAbortListener();
    // Abort the signal in any case, so that background work which the body has started stops too.
    internals.markLost(new LockLostError(lock.key, 'released'));
    runtime.notify((observer) => observer.onLeaderStopped?.(term));
  }
}
