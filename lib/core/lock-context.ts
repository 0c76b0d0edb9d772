import { AsyncLocalStorage } from 'node:async_hooks';
import type { LockBackend } from './lock-backend.interface.js';
import type { OwnedLock } from './lock-handle.js';

/**
 * A body that runs under a lock, linked to the one that called it. Follows the running code through every `await`, so
 * that a nested call for the same key can be refused, wait or re-enter.
 */
export class CallChain {
  constructor(
    readonly backend: LockBackend,
    private heldLock: OwnedLock | undefined,
    private caller: CallChain | undefined,
  ) {
    if (caller !== undefined) this.unlinkEnded();
  }

  /** The lock that the body runs under; undefined once it was released. */
  get lock(): OwnedLock | undefined {
    return this.heldLock?.isReleased ? undefined : this.heldLock;
  }

  /**
   * Drops the lock. On Node 20 a promise keeps the call chain that it was made in. So the promises that a body left
   * behind would keep each other's locks in memory: 3 kB for every run of a job that starts itself.
   */
  end(): void {
    this.heldLock = undefined;
  }

  /** Returns the innermost lock of this chain that has the key and was not released, even if it was lost since. */
  holding(backend: LockBackend, key: string): OwnedLock | undefined {
    for (const { backend: backendOfLock, lock } of this.links()) {
      if (backendOfLock === backend && lock?.keys.includes(key)) return lock;
    }
    return undefined;
  }

  /** From the inside out. */
  *links(): Iterable<CallChain> {
    for (let link: CallChain | undefined = this; link !== undefined; link = link.caller) {
      yield link;
      link.unlinkEnded();
    }
  }

  /** Otherwise the chain would grow for ever in a job that starts itself. */
  private unlinkEnded(): void {
    while (this.caller !== undefined && this.caller.lock === undefined) this.caller = this.caller.caller;
  }
}

/** The call chain of the running code. Set by `run` alone: with `enterWith`, a lock would leak into what the caller does next. */
export const callChains = new AsyncLocalStorage<CallChain>();

/** Runs code that the holder of the present locks does not await. So it waits for them like any other caller. */
export function runOutsideOfLocks<T>(body: () => T): T {
  return callChains.exit(body);
}
