import { AsyncLocalStorage } from 'node:async_hooks';
import { isSameProvider } from '../../utils/provider-map.js';
import type { LockBackend } from '../contract/lock-backend.interface.js';
import type { LockHandle } from './lock-handle.js';

/**
 * The locks that the running code holds, as a linked list from the innermost `run` call to the outermost. The context
 * follows the code through every `await`, so that a nested call for the same key can be detected.
 */
export class LockContext {
  constructor(
    readonly backend: LockBackend,
    private ownLock: LockHandle | undefined,
    private parent: LockContext | undefined,
  ) {
    if (parent !== undefined) this.unlinkReleasedParents();
  }

  /** The lock of this context, or undefined once it has been released. */
  get lock(): LockHandle | undefined {
    return this.ownLock?.isReleased ? undefined : this.ownLock;
  }

  /**
   * Drops the reference to the lock. On Node.js 20, a promise keeps the context in which it was created. Without
   * `clear`, a job that schedules its own next run would leak 3 kB with every run.
   */
  clear(): void {
    this.ownLock = undefined;
  }

  /** Returns the innermost unreleased lock on this key, even if that lock has been lost. */
  findLock(backend: LockBackend, key: string): LockHandle | undefined {
    for (const context of this.walkOutward()) {
      const { lock } = context;
      if (lock?.keys.includes(key) && isSameProvider(context.backend, backend)) return lock;
    }
    return undefined;
  }

  /** Yields this context and then its ancestors. */
  *walkOutward(): Iterable<LockContext> {
    for (let context: LockContext | undefined = this; context !== undefined; context = context.parent) {
      yield context;
      context.unlinkReleasedParents();
    }
  }

  /** Removes parents whose lock is released. Otherwise the list would grow forever in a job that schedules itself. */
  private unlinkReleasedParents(): void {
    while (this.parent !== undefined && this.parent.lock === undefined) this.parent = this.parent.parent;
  }
}

/** Stores the context of the running code. Do not call `enterWith`, because that would leak a lock to the caller. */
export const lockContextStorage = new AsyncLocalStorage<LockContext | undefined>();

/** Runs `callback` outside the current lock context, so that it waits for held locks like an unrelated caller. */
export function runOutsideOfLocks<T>(callback: () => T): T {
  if (lockContextStorage.getStore() === undefined) return callback();
  // On Node.js 20, `exit` ends as soon as the callback calls `run`.
  return lockContextStorage.run(undefined, callback);
}
