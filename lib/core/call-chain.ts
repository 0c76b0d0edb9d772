import { AsyncLocalStorage } from 'node:async_hooks';
import type { LockBackend } from './backend.js';
import { Caller } from './waiting-caller.js';
import { LockReentrancyError, LockUnavailableError } from './errors.js';
import { JoinedLock, type OwnedLock } from './lock.js';
import type { LockRequest } from './options.js';
import type { Runtime } from './runtime.js';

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
 * @throws LockUnavailableError, or LockLostError if the lock was lost.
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
      const timeUp = (): void => leave(new LockUnavailableError(key, { waitedMs: caller.waitedMs, ahead: 1 }));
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
