import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { onAbort } from '../../utils/abort.js';
import type { LockRequest } from '../api/options.js';
import type { Runtime } from '../runtime/runtime.js';
import { CompositeLockHandle } from './composite-lock-handle.js';
import { confirmHeld } from './confirm-held.js';
import type { LockHandle } from './lock-handle.js';

/**
 * Acquires several keys one after the other, in the given order, and returns them as one lock. `waitMs` limits the
 * total wait for all keys. If a key cannot be acquired, or is lost while the call waits for the next key, all acquired
 * keys are released.
 */
export async function acquireInOrder(
  runtime: Runtime,
  lifecycle: { onClose(listener: () => void): () => void },
  keys: readonly string[],
  request: LockRequest,
  acquireOne: (key: string, request: LockRequest) => Promise<LockHandle>,
): Promise<LockHandle> {
  const { clock } = runtime;
  const startedAt = clock.now();
  const locks: LockHandle[] = [];
  // The close would leave these locks to expire, although no code runs under them yet.
  const listenerRemovers = [lifecycle.onClose(() => locks.forEach((lock) => void lock.release()))];
  try {
    for (const key of keys) {
      const waitMs = Math.max(0, request.waitMs - (clock.now() - startedAt));
      const lock = await acquireOne(key, { ...request, waitMs });
      locks.push(lock);
      // Release a lost lock at once. The caller's code is not running under the lock yet, so the lock does not need to
      // block other callers of this process.
      listenerRemovers.push(lock.onEnd((loss) => loss && queueMicrotask(() => void lock.release())));
    }
    const composite = new CompositeLockHandle(runtime, locks, keys.toSorted(), clock.now() - startedAt);
    if (!composite.held) await confirmHeld(runtime, composite, request);
    return composite;
  } catch (error) {
    // Report the time that the call has waited for all keys, not only for the last one.
    const waitedMs = clock.now() - startedAt;
    const releases = locks.toReversed().map((lock) => lock.releaseWithin(request.backendTimeoutMs));
    if (!(error instanceof LockNotAcquiredError)) throw error;
    // Wait for the releases, so that a retry on another replica is not refused because of this call's own keys. After
    // an abort or a backend error, the caller should not wait any longer.
    await new Promise((resolve, reject) => {
      if (request.signal !== undefined) listenerRemovers.push(onAbort(request.signal, resolve));
      Promise.all(releases).then(resolve, reject);
    });
    throw error.withWaitedMs(waitedMs);
  } finally {
    for (const removeListener of listenerRemovers) removeListener();
  }
}
