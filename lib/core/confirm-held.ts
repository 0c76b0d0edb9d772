import type { OwnedLock } from './lock-handle.js';
import type { LockRequest } from './options.js';
import type { Runtime } from './runtime.js';
import { Caller } from './waiter.js';

/**
 * Asks the backend about a new lock whose lease the clocks make suspect. That alone must not fail a body that has not begun.
 *
 * @throws an error that tells the caller whether to retry, if the lock is lost or the time of the call is over; or the reason
 * of the signal if it aborts first. The lock is released then.
 */
export async function confirmHeld(runtime: Runtime, lock: OwnedLock, request: LockRequest): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    const waitMs = Math.max(0, request.waitMs - lock.waitedMs);
    const caller = new Caller(runtime, { ...request, waitMs }, resolve, reject);
    const end = (): void => caller.resolve();
    caller.limitWait(end, (isOver) => isOver && end());
    lock.onEnd(end);
    // The answer to a renewal that was under way does not tell what happened after it was sent.
    void lock.confirmed().then(() => (lock.held ? end() : lock.confirmed().then(end)));
  });
  if (lock.held && !request.signal?.aborted) return;
  void lock.release();
  request.signal?.throwIfAborted();
  throw lock.errorBeforeUse();
}
