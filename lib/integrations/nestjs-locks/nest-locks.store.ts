import { createHash } from 'node:crypto';
import { INTERNALS } from '../../core/internals.js';
import type { BackendClaim, LockBackend, MaybePromise } from '../../core/lock-backend.interface.js';
import type { Timer } from '../../core/utils/timer-heap.js';
import { wrapBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { createOwnerEncoder } from '../../core/lock-owner.js';
import { LockManager } from '../../core/lock-manager.js';
import { MAX_KEY_BYTES, RESERVED_KEY_PREFIX } from '../../core/keys.js';
import { withTimeout } from '../../core/backend-call.js';
import { getRetryDelayMs } from '../../core/utils/backoff.js';
import { sleep } from '../../core/utils/sleep.js';

/** The maximum number of times that a withdrawal is tried in the background after a failed request. */
const MAX_WITHDRAWAL_RETRIES = 20;

/**
 * A store for the official package `@nestjs/locks`, backed by Redis, PostgreSQL, MySQL, SQLite or etcd. The locks of
 * this store and the locks of nestjs-locked exclude each other if they use the same backend. If you pass the
 * `LocksStorage` of `@nestjs/locks` as `storage`, the store registers itself there.
 *
 * All durations are in milliseconds. The methods reject with LockBackendError if the backend does not respond.
 *
 * Limitation: on etcd, the lock of a crashed process becomes free after `ttl` only for processes that have already
 * tried to acquire that lock. Other processes must wait up to twice the `ttl`, and at least about three seconds.
 *
 * @throws LockConfigError on ZooKeeper, where a lock expires with its session and not after its `ttl`.
 */
export class NestLocksStore {
  /**
   * The locks that this process holds, by key and owner. A local map is enough, because `@nestjs/locks` renews and
   * releases a lock in the process that acquired it.
   */
  private readonly heldLocks = new Map<string, { readonly claim: BackendClaim; readonly expiryTimer: Timer }>();
  /**
   * This manager provides the runtime. It also keeps the backend open if a LockModule with the same backend shuts down
   * first.
   */
  private readonly locks: LockManager;
  private readonly ownerDescription = createOwnerEncoder()('@nestjs/locks');

  constructor(backend: LockBackend, storage?: { registerSource(store: NestLocksStore): unknown }) {
    if (backend.name === 'zookeeper')
      throw new LockConfigError(
        'NestLocksStore needs leases, but a lock on ZooKeeper ends with its session. Use another backend.',
      );
    this.locks = new LockManager({ backend });
    storage?.registerSource(this);
  }

  /**
   * Tries once to acquire the lock. The fencing token is a safe integer that is larger than all earlier tokens of the
   * key.
   */
  async acquire(
    key: string,
    owner: string,
    ttl: number,
  ): Promise<{ acquired: true; fencingToken: number } | { acquired: false }> {
    const { backend, random } = this.locks[INTERNALS].runtime;
    const request = {
      key: toStorableKey(key),
      id: random.id(),
      maxHolders: 1,
      leaseMs: ttl,
      owner: this.ownerDescription,
    };
    const claim = backend.claim({ ...request, hasExactLease: true });
    // Withdraw the claim if the request fails, because the backend may have granted the claim anyway.
    const status = await this.callBackend(key, () => claim.attempt({ enqueue: false })).catch((error: unknown) =>
      this.withdrawAndRethrow(claim, error),
    );
    if (!status.held) return { acquired: false };
    this.trackLock(key, owner, claim, ttl);
    return { acquired: true, fencingToken: Number(status.sequence) };
  }

  /** Sets the lock to expire `ttl` milliseconds from now. Returns false if the owner no longer holds the lock. */
  async renew(key: string, owner: string, ttl: number): Promise<boolean> {
    const heldLock = this.heldLocks.get(getLockId(key, owner));
    if (heldLock === undefined) return false;
    const { claim, expiryTimer } = heldLock;
    const { clock, timers } = this.locks[INTERNALS].runtime;
    // Stop the expiry timer while the renewal is in flight, because the expiry time is unknown until it completes. If
    // the renewal fails, restore the old expiry time, on which the owner still relies.
    timers.cancel(expiryTimer);
    const renewal = await this.callBackend(key, () => claim.renew(ttl)).catch((error: unknown) => {
      if (this.heldLocks.get(getLockId(key, owner)) === heldLock)
        this.trackLock(key, owner, claim, expiryTimer.dueAt - clock.now());
      throw error;
    });
    // The lock may have been released while the renewal was in flight.
    if (this.heldLocks.get(getLockId(key, owner))?.claim !== claim) return false;
    if (renewal === 'renewed') this.trackLock(key, owner, claim, ttl);
    else this.release(key, owner).catch(() => undefined);
    return renewal === 'renewed';
  }

  /**
   * Releases the lock. Returns false if the owner no longer held it. If the request fails, this method rejects and
   * retries in the background for some seconds.
   */
  async release(key: string, owner: string): Promise<boolean> {
    const claim = this.untrackLock(key, owner);
    return (
      claim !== undefined &&
      this.callBackend(key, () => claim.withdraw()).catch((error: unknown) => this.withdrawAndRethrow(claim, error))
    );
  }

  /** Closes the backend when the application shuts down, unless a LockModule still uses it. */
  onApplicationShutdown(): Promise<void> {
    return this.locks.close();
  }

  /**
   * Records a held lock, and starts a timer that withdraws its claim when `ttl` has passed. Without the timer, an
   * expired lock would stay in `heldLocks` forever, and its claim would stay in etcd for a while.
   */
  private trackLock(key: string, owner: string, claim: BackendClaim, ttl: number): void {
    const { clock, timers } = this.locks[INTERNALS].runtime;
    this.untrackLock(key, owner);
    const expiryTimer = timers.set(
      clock.now() + ttl,
      false,
      () => void this.release(key, owner).catch(() => undefined),
    );
    this.heldLocks.set(getLockId(key, owner), { claim, expiryTimer });
  }

  /** Removes a lock from `heldLocks` and cancels its timer. Returns its claim, or undefined if the lock is not held. */
  private untrackLock(key: string, owner: string): BackendClaim | undefined {
    const { claim, expiryTimer } = this.heldLocks.get(getLockId(key, owner)) ?? {};
    this.locks[INTERNALS].runtime.timers.cancel(expiryTimer);
    this.heldLocks.delete(getLockId(key, owner));
    return claim;
  }

  /**
   * Starts to withdraw a claim in the background, and throws the error. If all retries fail, the claim expires with its
   * lease.
   */
  private withdrawAndRethrow(claim: BackendClaim, error: unknown): never {
    const runtime = this.locks[INTERNALS].runtime;
    const withdraw = async (failureCount: number): Promise<unknown> => {
      if (
        failureCount > MAX_WITHDRAWAL_RETRIES ||
        !(await sleep(runtime, getRetryDelayMs(runtime, failureCount), runtime.closingSignal))
      )
        return undefined;
      return withTimeout(runtime, () => claim.withdraw()).catch(() => withdraw(failureCount + 1));
    };
    void withdraw(1);
    throw error;
  }

  /** Calls the backend with a timeout, and converts a failure into a lock error. */
  private callBackend<T>(key: string | undefined, call: () => MaybePromise<T>): Promise<T> {
    return withTimeout(this.locks[INTERNALS].runtime, call).catch((error: unknown) => {
      throw wrapBackendError(error, { key, backend: this.locks.backend.name });
    });
  }
}

function getLockId(key: string, owner: string): string {
  return JSON.stringify([key, owner]);
}

/**
 * Returns the key under which a lock is stored. `@nestjs/locks` allows keys that the backends cannot store or that
 * are reserved, so those keys are replaced by their hash.
 */
function toStorableKey(key: string): string {
  const isStorable =
    key !== '' &&
    !key.startsWith('\0') &&
    !key.startsWith(RESERVED_KEY_PREFIX) &&
    key.isWellFormed() &&
    Buffer.byteLength(key) <= MAX_KEY_BYTES;
  return isStorable ? key : `\0sha256:${createHash('sha256').update(key, 'utf16le').digest('base64url')}`;
}
