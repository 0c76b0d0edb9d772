import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { isSameProvider } from '../../utils/provider-map.js';
import type { LockBackend } from '../contract/lock-backend.interface.js';
import type { LockHandle } from './lock-handle.js';

/** Selects the locks that the running code holds, or also those of the callers from which it is detached. */
type Reach = 'held' | 'all';

/**
 * The locks that the running code holds, as a linked list from the innermost `run` call to the outermost. The context
 * follows the code through every `await`, so that a nested call for the same key can be detected.
 *
 * Code that its caller does not await, such as the listener of an event, is detached. It holds none of that caller's
 * locks, although they stay in the list.
 */
export class LockContext {
  /** The number of ancestors, including those that have been unlinked. */
  private readonly depth: number;
  /** The depth of the outermost context whose lock this code holds. */
  private minDepth: number;

  constructor(
    readonly backend: LockBackend,
    private ownLock: LockHandle | undefined,
    private parent: LockContext | undefined,
    isDetached = false,
    /** In the listener of an event, returns whether the transaction of the emitter is still open. */
    private readonly isEmitterInTransaction: (() => boolean) | undefined = parent?.isEmitterInTransaction,
  ) {
    this.depth = parent === undefined ? 0 : parent.depth + 1;
    this.minDepth = parent === undefined || isDetached ? this.depth : parent.minDepth;
    if (parent !== undefined) this.unlinkReleasedParents();
  }

  /**
   * The lock of this context, or undefined once it has been released. A loss may end a call whose code still runs and
   * retains the lock. That code keeps seeing it, because it would otherwise get a new lock for its stale data.
   */
  get lock(): LockHandle | undefined {
    const lock = this.ownLock;
    return lock?.isReleased && (lock.loss === undefined || lock.isFinished) ? undefined : lock;
  }

  /** Makes this code hold the lock of an ancestor, even if it is detached from the locks before that ancestor. */
  extendTo(ancestor: LockContext): void {
    this.minDepth = Math.min(this.minDepth, ancestor.depth);
  }

  /**
   * Drops the reference to a released lock as soon as no code can see it. On Node.js 20, a promise keeps the context in
   * which it was created. Without `clear`, a job that schedules its own next run would leak 3 kB with every run.
   */
  clear(): void {
    if (this.lock === undefined) this.ownLock = undefined;
    else this.lock.onFinished(() => this.clear());
  }

  /** Returns the innermost lock that this code has on a key, even if that lock has been lost. */
  findLock(backend: LockBackend, key: string, reach: Reach = 'held'): LockHandle | undefined {
    const locks = new Set<LockHandle>();
    for (const { lock } of this.walkOutward(reach)) if (lock !== undefined) locks.add(lock);
    for (const lock of locks) {
      if (lock.hasKey(key) && isSameProvider(lock.runtime.backend, backend)) return lock;
      // A nested call that has outlived its caller still keeps all of the caller's keys, so it must not wait for them.
      for (const retained of lock.retainedLocks) locks.add(retained);
    }
    return undefined;
  }

  /** Returns whether a key stays locked until the transaction of this code has ended, by this code or its emitter. */
  coversTransaction(backend: LockBackend, key: string): boolean {
    return this.findLock(backend, key, this.isEmitterInTransaction?.() ? 'all' : 'held') !== undefined;
  }

  /** Yields this context and then its ancestors. */
  *walkOutward(reach: Reach = 'held'): Iterable<LockContext> {
    const minDepth = reach === 'held' ? this.minDepth : 0;
    for (let context: LockContext | undefined = this; context && context.depth >= minDepth; context = context.parent) {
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

/** Runs `callback` detached from the locks of the running code, so that it waits for them like any other caller. */
export function runAsListener<T>(isInTransaction: () => boolean, callback: () => T): T {
  const context = lockContextStorage.getStore();
  if (context === undefined) return callback();
  // The bound function must not keep the lock context, or a chain of events would keep all of its contexts in memory.
  const askEmitter = isInTransaction() ? runOutsideOfLocks(() => AsyncResource.bind(isInTransaction)) : undefined;
  return lockContextStorage.run(new LockContext(context.backend, undefined, context, true, askEmitter), callback);
}

/** Runs `callback` outside the current lock context, so that it waits for held locks like an unrelated caller. */
export function runOutsideOfLocks<T>(callback: () => T): T {
  if (lockContextStorage.getStore() === undefined) return callback();
  // On Node.js 20, `exit` ends as soon as the callback calls `run`.
  return lockContextStorage.run(undefined, callback);
}
