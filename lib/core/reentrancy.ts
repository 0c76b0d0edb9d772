import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { LockReentrancyError } from '../errors/lock-reentrancy.error.js';
import { JoinedLock } from './composite-lock-handle.js';
import type { OwnedLock } from './lock-handle.js';
import type { LockRequest } from './options.js';
import type { Runtime } from './runtime.js';
import { Caller } from './waiter.js';

/**
 * Checks a call for a key that the running code already holds.
 *
 * @throws LockReentrancyError if `reentrant` is false, or if the call needs an exclusive lock and the held one is
 * shared.
 * @throws LockLostError if the held lock was lost.
 */
export function checkReentrancy(lock: OwnedLock, key: string, request: LockRequest, reentrant: boolean): void {
  if (lock.loss !== undefined) throw lock.loss;
  if (!reentrant) {
    throw new LockReentrancyError(
      key,
      'The two calls could wait for each other for ever. Set reentrant: true to run under the lock that is already held, ' +
        "or reentrant: 'wait' for work that is not awaited, such as the listener of an event. If this call belongs to another " +
        'request, a queue or pool has started it in the context of this one: pass it AsyncResource.bind(task).',
    );
  }
  if (request.maxHolders < lock.maxHoldersOf(key)) {
    throw new LockReentrancyError(
      key,
      'It is held in a shared mode, and a nested call cannot make it exclusive. Acquire it exclusively from the start.',
    );
  }
}

/**
 * Enters a lock again that the running code already holds, after other nested calls have ended. The key stays locked until
 * the outer call and this one have ended, in whatever order.
 *
 * @throws LockNotAcquiredError, or LockLostError if the lock was lost.
 */
export async function reenter(
  runtime: Runtime,
  lock: OwnedLock,
  key: string,
  request: LockRequest,
): Promise<OwnedLock> {
  const { clock } = runtime;
  const turns = lock.turnsOf(key);
  const startedAt = clock.now();
  const endExtension = lock.extend();
  let stopListening = (): void => undefined;
  try {
    await new Promise<void>((resolve, reject) => {
      const caller = new Caller(runtime, request, resolve, reject);
      const leave = (reason: unknown): void => {
        turns.leave(caller);
        caller.reject(reason);
      };
      stopListening = lock.onEnd((loss) => loss && leave(loss));
      turns.take(caller, () => caller.resolve());
      const timeUp = (): void => leave(new LockNotAcquiredError(key, { waitedMs: caller.waitedMs, ahead: 1 }));
      caller.limitWait(leave, timeUp);
    });
  } catch (error) {
    endExtension();
    throw error;
  } finally {
    stopListening();
  }
  return new JoinedLock(runtime, [lock], [key], clock.now() - startedAt, () => {
    turns.end();
    endExtension();
  });
}
