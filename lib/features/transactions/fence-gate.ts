import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { Deferred } from './deferred.js';

/**
 * Lets one connection for each key wait at the fence. If a transaction hangs in another process, each later holder
 * waits for it in the database, and stays there when it loses its lock. Without the gate, they would take the pool.
 *
 * @internal
 */
export class FenceGate {
  /** For each key whose statement may be waiting, the functions that wake the next callers. */
  private readonly waiters = new Map<string, Set<() => void>>();

  /**
   * Waits until no statement waits for a key of this lock. Call the result when your own statement has ended.
   *
   * @throws LockLostError if the lock is lost first.
   */
  async enter(lock: Lock): Promise<() => void> {
    for (let waiters = this.findWaiters(lock); waiters !== undefined; waiters = this.findWaiters(lock)) {
      const turn = new Deferred();
      waiters.add(turn.resolve);
      const stopListening = lock[INTERNALS].onEnd((loss) => loss && turn.reject(loss));
      try {
        await turn.promise;
      } finally {
        stopListening();
        waiters.delete(turn.resolve);
      }
    }
    const ownWaiters = new Set<() => void>();
    for (const key of lock.keys) this.waiters.set(key, ownWaiters);
    return () => {
      for (const key of lock.keys) if (this.waiters.get(key) === ownWaiters) this.waiters.delete(key);
      for (const wake of ownWaiters) wake();
    };
  }

  private findWaiters({ keys }: Lock): Set<() => void> | undefined {
    return keys.map((key) => this.waiters.get(key)).find((waiters) => waiters !== undefined);
  }
}
