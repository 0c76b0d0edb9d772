import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { systemClock } from '../../utils/clock.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import { confirmLock } from './confirm-lock.js';
import { FENCE_TIMEOUT_MS, rejectBlockedFence } from './fence-errors.js';

const MAX_STATEMENTS_PER_KEY = 2;

/** The statement of a fence, which may be waiting in the database. */
interface Statement {
  hasLockEnded: boolean;
  /** The functions that wake the callers behind it, when it settles or its lock ends. */
  readonly waiters: Set<() => void>;
}

/**
 * Limits the statements that wait in the database for one key. If a transaction hangs, each later holder waits for it,
 * and a statement stays there when its lock is lost. Without the gate, these holders would take the pool. At the gate,
 * they fail as soon as their lock ends, which frees their connection.
 *
 * | Statements for the key         | The next caller                                                        |
 * | ------------------------------ | ---------------------------------------------------------------------- |
 * | none                           | sends its statement                                                    |
 * | one whose lock has not ended   | waits at the gate                                                      |
 * | one whose lock has ended       | sends its statement with a timeout, because that one may never settle  |
 * | two whose locks have ended     | waits at the gate with that timeout, so that it does not keep the key  |
 *
 * @internal
 */
export class FenceGate {
  private static readonly gates = new WeakMap<object, FenceGate>();
  private readonly statements = new Map<string, readonly Statement[]>();

  /** Returns the gate of a lock's manager. The equal keys of another manager may protect another database. */
  static of({ [INTERNALS]: { runtime } }: Lock): FenceGate {
    const gate = this.gates.get(runtime) ?? new FenceGate();
    this.gates.set(runtime, gate);
    return gate;
  }

  /**
   * Calls `send` as soon as the gate is open for all keys.
   *
   * @throws LockLostError if the lock ends first, or LockConfigError after the timeout.
   */
  async run<T>(lock: Lock, keys: readonly string[], send: (needsTimeout: boolean) => Promise<T>): Promise<T> {
    for (let blockers = this.findBlockers(keys); blockers !== undefined; blockers = this.findBlockers(keys)) {
      if (!(await waitForChange(lock, blockers))) return rejectBlockedFence(lock);
      await confirmLock(lock);
    }
    const needsTimeout = keys.some((key) => this.statements.has(key));
    const leave = this.enter(lock, keys);
    try {
      return await send(needsTimeout);
    } finally {
      leave();
    }
  }

  /** Adds a statement, and returns a function that removes it. */
  private enter(lock: Lock, keys: readonly string[]): () => void {
    const statement: Statement = { hasLockEnded: false, waiters: new Set() };
    const wakeWaiters = (): void => statement.waiters.forEach((wake) => wake());
    const stopListening = lock[INTERNALS].onOwnershipEnd(() => {
      statement.hasLockEnded = true;
      wakeWaiters();
    });
    for (const key of keys) this.statements.set(key, [...this.list(key), statement]);
    return () => {
      stopListening();
      for (const key of keys) {
        const others = this.list(key).filter((other) => other !== statement);
        if (others.length > 0) this.statements.set(key, others);
        else this.statements.delete(key);
      }
      wakeWaiters();
    };
  }

  private findBlockers(keys: readonly string[]): readonly Statement[] | undefined {
    return keys
      .map((key) => this.list(key))
      .find((list) => list.length >= MAX_STATEMENTS_PER_KEY || !haveLocksEnded(list));
  }

  private list(key: string): readonly Statement[] {
    return this.statements.get(key) ?? [];
  }
}

function haveLocksEnded(statements: readonly Statement[]): boolean {
  return statements.every(({ hasLockEnded }) => hasLockEnded);
}

/** Waits until a blocker changes or the lock ends. Returns false after a timeout. */
async function waitForChange(lock: Lock, blockers: readonly Statement[]): Promise<boolean> {
  let wake = (): void => undefined;
  const woken = new Promise<boolean>((resolve) => (wake = () => resolve(true)));
  for (const { waiters } of blockers) waiters.add(wake);
  const stopListening = lock[INTERNALS].onOwnershipEnd(wake);
  const wasWoken = await (haveLocksEnded(blockers)
    ? waitWithTimeout(systemClock, FENCE_TIMEOUT_MS, woken, () => false)
    : woken);
  stopListening();
  for (const { waiters } of blockers) waiters.delete(wake);
  return wasWoken;
}
