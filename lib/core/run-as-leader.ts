import { LockBackendError } from '../errors/lock-backend.error.js';
import { LockLostError } from '../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import type { OwnedLock } from './lock-handle.js';
import type { Lock } from './lock.interface.js';
import type { RunOptions } from './lock-options.interface.js';
import { checkNames } from './utils/validate-options.js';
import type { Runtime } from './runtime.js';
import { whenAborted } from './utils/abort.js';
import { retryDelayMs } from './utils/backoff.js';
import { pause } from './utils/sleep.js';

/** Options of `runAsLeader`, as of `run`. */
export type LeaderOptions = Pick<RunOptions, 'leaseMs' | 'signal' | 'operation'>;

const LEAD_OPTIONS: Record<keyof LeaderOptions, true> = { leaseMs: true, signal: true, operation: true };

type Body<T> = (lock: Lock) => T | PromiseLike<T>;

/** How a leader has ended: by itself, because it had lost or released the lock, or with an error. */
type End = 'complete' | 'stopped' | { readonly error: unknown };

/** Competes to be the leader again and again, until a `body` ends that was not told to stop. See `LockManager.runAsLeader`. */
export async function runAsLeader(
  locks: { run<T>(key: string, options: RunOptions, body: Body<T>): Promise<T> },
  runtime: Runtime,
  key: string,
  body: Body<unknown>,
  options: LeaderOptions,
): Promise<void> {
  checkNames(options, LEAD_OPTIONS);
  const stop = new AbortController();
  const abort = (reason: unknown): void => stop.abort(reason);
  const stopListening = [runtime.closing, options.signal].map((signal) => signal && whenAborted(signal, abort));
  const untilReleased = { ...options, signal: stop.signal, waitMs: Infinity, onLost: 'ignore' } as const;
  let failures = 0;
  try {
    while (!stop.signal.aborted) {
      let end: End | undefined;
      try {
        // The inner lock can end before the outer one. So the leader is told to stop, and leads until it has stopped.
        end = await locks.run(key, untilReleased, () =>
          locks.run(key, { reentrant: true, onLost: 'ignore' }, (lock) => serve(lock as OwnedLock, body, stop.signal)),
        );
      } catch (error) {
        if (stop.signal.aborted) return;
        // A LockLostError: the lock was lost before the body began. The errors of the body are in `end`.
        if (![LockBackendError, LockNotAcquiredError, LockLostError].some((kind) => error instanceof kind)) throw error;
      }
      if (typeof end === 'object') throw end.error;
      if (end === 'complete' || stop.signal.aborted) return;
      // A leader that gives up, and has no successor, must not lead again without a pause.
      failures = end === 'stopped' ? 1 : failures + 1;
      await pause(runtime, retryDelayMs(runtime, failures), stop.signal, true);
    }
  } finally {
    stopListening.forEach((end) => end?.());
  }
}

async function serve(lock: OwnedLock, body: Body<unknown>, stop: AbortSignal): Promise<End> {
  const stopListening = whenAborted(stop, () => lock.lose(new LockLostError(lock.key, 'closed')));
  lock.onEnd((loss) => {
    // After `release` has said that the lock was held.
    if (loss === undefined) queueMicrotask(() => lock.lose(new LockLostError(lock.key, 'released')));
  });
  // The end of a body that holds its lock with `await using` is that of its term, and no resignation.
  lock[Symbol.asyncDispose] = async () => undefined;
  try {
    await body(lock);
    return lock.loss === undefined ? 'complete' : 'stopped';
  } catch (error) {
    const { loss } = lock;
    const isCausedByLoss = loss !== undefined && (error === loss || (error as Error | undefined)?.cause === loss);
    return isCausedByLoss ? 'stopped' : { error };
  } finally {
    stopListening();
    // Work that the body has left behind must stop, too.
    lock.lose(new LockLostError(lock.key, 'released'));
  }
}
