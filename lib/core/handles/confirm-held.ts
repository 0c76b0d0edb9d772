import type { LockRequest } from '../api/options.js';
import type { Runtime } from '../runtime/runtime.js';
import { Waiter } from '../runtime/waiter.js';
import type { LockHandle } from './lock-handle.js';

/**
 * Renews a lock that was just acquired but does not count as held, for example because of a clock jump. Resolves if the
 * renewal confirms the lock. As a result, a clock jump alone does not fail a call whose body has not started.
 *
 * @throws the reason of the signal if it aborts, or else the error of `createEarlyLossError` if the lock is lost or is
 * not confirmed within the caller's `waitMs` plus `backendTimeoutMs`. The lock is released in both cases.
 */
export async function confirmHeld(runtime: Runtime, lock: LockHandle, request: LockRequest): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    const waitMs = Math.max(0, request.waitMs - lock.waitedMs);
    const waiter = new Waiter(runtime, { ...request, waitMs }, resolve, reject);
    const stopWaiting = (): void => waiter.resolve();
    waiter.watchSignalAndDeadline(stopWaiting, (isGraceOver) => isGraceOver && stopWaiting());
    lock.onEnd(stopWaiting);
    // A renewal that was already in flight may have been sent before the clock jump, so a second one may be needed.
    void lock.renewAndWait().then(() => (lock.isConfirmed ? stopWaiting() : lock.renewAndWait().then(stopWaiting)));
  });
  if (lock.isConfirmed && !request.signal?.aborted) return;
  if (!request.signal?.aborted) lock.recordFailure(lock.createEarlyLossError());
  void lock.release();
  request.signal?.throwIfAborted();
  throw lock.createEarlyLossError();
}
