import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { JoinedLock } from './composite-lock-handle.js';
import { confirmHeld } from './confirm-held.js';
import type { OwnedLock } from './lock-handle.js';
import type { LockRequest } from './options.js';
import type { Runtime } from './runtime.js';

/**
 * Acquires several keys one after the other, in the given order, and returns them as one lock. `waitMs` is the time for
 * all of them. If one cannot be acquired, or was lost while the call waited for the next, the others are released.
 */
export async function acquireInOrder(
  runtime: Runtime,
  keys: readonly string[],
  request: LockRequest,
  acquireOne: (key: string, request: LockRequest) => Promise<OwnedLock>,
): Promise<OwnedLock> {
  const { clock } = runtime;
  const startedAt = clock.now();
  const locks: OwnedLock[] = [];
  const stops: (() => void)[] = [];
  try {
    for (const key of keys) {
      const waitMs = Math.max(0, request.waitMs - (clock.now() - startedAt));
      const lock = await acquireOne(key, { ...request, waitMs });
      locks.push(lock);
      // No body runs under it yet, so a loss must not keep other callers of this process waiting.
      stops.push(lock.onEnd((loss) => loss && queueMicrotask(() => void lock.release())));
    }
    const all = new JoinedLock(runtime, locks, keys, clock.now() - startedAt);
    if (!all.held) await confirmHeld(runtime, all, request);
    return all;
  } catch (error) {
    for (const lock of locks.toReversed()) void lock.release();
    if (!(error instanceof LockNotAcquiredError)) throw error;
    const waitedMs = clock.now() - startedAt;
    throw new LockNotAcquiredError(error.key!, { waitedMs, ahead: error.ahead, reason: error.reason });
  } finally {
    for (const stop of stops) stop();
  }
}
