import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { confirmLock } from './confirm-lock.js';

/**
 * Lets one statement for each key wait in the database. If a transaction hangs, each later holder waits for it, and a
 * statement stays there when its lock is lost. Without the gate, these holders would take the pool. At the gate, they
 * fail as soon as their lock ends, which frees their connection.
 *
 * @internal
 */
export class FenceGate {
  private static readonly gates = new WeakMap<object, FenceGate>();
  /** For each key whose statement may be waiting, the functions that wake the next callers. */
  private readonly waiters = new Map<string, Set<() => void>>();

  /** Returns the gate of a lock's manager. The equal keys of another manager may protect another database. */
  static of({ [INTERNALS]: { runtime } }: Lock): FenceGate {
    const gate = this.gates.get(runtime) ?? new FenceGate();
    this.gates.set(runtime, gate);
    return gate;
  }

  /**
   * Runs `work` as soon as no other work runs for one of the keys.
   *
   * @throws LockLostError if the lock ends first.
   */
  async run<T>(lock: Lock, keys: readonly string[], work: () => Promise<T>): Promise<T> {
    for (let waiters = this.findWaiters(keys); waiters !== undefined; waiters = this.findWaiters(keys)) {
      await waitForTurnOrEnd(lock, waiters);
      await confirmLock(lock);
    }
    const ownWaiters = new Set<() => void>();
    for (const key of keys) this.waiters.set(key, ownWaiters);
    try {
      return await work();
    } finally {
      for (const key of keys) this.waiters.delete(key);
      for (const wake of ownWaiters) wake();
    }
  }

  private findWaiters(keys: readonly string[]): Set<() => void> | undefined {
    return keys.map((key) => this.waiters.get(key)).find((waiters) => waiters !== undefined);
  }
}

async function waitForTurnOrEnd(lock: Lock, waiters: Set<() => void>): Promise<void> {
  let wake = (): void => undefined;
  const woken = new Promise<void>((resolve) => (wake = resolve));
  waiters.add(wake);
  const stopListening = lock[INTERNALS].onEnd(wake);
  await woken;
  stopListening();
  waiters.delete(wake);
}
