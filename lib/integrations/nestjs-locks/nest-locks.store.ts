import { createHash } from 'node:crypto';
import { INTERNALS } from '../../core/internals.js';
import type { BackendClaim, LockBackend, MaybePromise } from '../../core/lock-backend.interface.js';
import type { Timer } from '../../core/utils/timer-heap.js';
import { toLockError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { ownerOf } from '../../core/lock-owner.js';
import { LockManager } from '../../core/lock-manager.js';
import { MAX_KEY_BYTES } from '../../core/keys.js';
import { withTimeout } from '../../core/backend-call.js';
import { getRetryDelayMs } from '../../core/utils/backoff.js';
import { sleep } from '../../core/utils/sleep.js';

const MAX_WITHDRAWALS = 20;

/**
 * The store of the official package `@nestjs/locks`, on Redis, PostgreSQL, MySQL, SQLite or etcd. Its locks and those of
 * nestjs-locked on the same backend exclude each other. With `storage`, the `LocksStorage` of that package, it registers itself.
 *
 * All durations are in milliseconds. The methods reject with LockBackendError if the backend does not answer.
 *
 * What it cannot promise: on etcd, the lock of a crashed process is free after `ttl` only for a process that has asked for it
 * before. For others, it takes up to twice as long, and about three seconds at least.
 *
 * @throws LockConfigError on ZooKeeper, where a lock ends with its session, and not after its `ttl`.
 */
export class NestLocksStore {
  /** The locks of this process, by key and owner. The official package renews and releases a lock where it was acquired. */
  private readonly held = new Map<string, { readonly claim: BackendClaim; readonly end: Timer }>();
  /** Counts as a user of the backend, so that a LockModule with the same backend does not close it first. */
  private readonly locks: LockManager;
  private readonly process = ownerOf()('@nestjs/locks');

  constructor(backend: LockBackend, storage?: { registerSource(store: NestLocksStore): unknown }) {
    if (backend.name === 'zookeeper')
      throw new LockConfigError(
        'NestLocksStore needs leases, but a lock on ZooKeeper ends with its session. Use another backend.',
      );
    this.locks = new LockManager({ backend });
    storage?.registerSource(this);
  }

  /** Tries once. The token is a safe integer above all that the key has had. */
  async acquire(
    key: string,
    owner: string,
    ttl: number,
  ): Promise<{ acquired: true; fencingToken: number } | { acquired: false }> {
    const { backend, random } = this.locks[INTERNALS].runtime;
    const terms = { key: storedKey(key), id: random.id(), maxHolders: 1, leaseMs: ttl, owner: this.process };
    const claim = backend.claim({ ...terms, hasExactLease: true });
    // After a failure, the lock may have been granted all the same.
    const status = await this.ask(key, () => claim.attempt({ enqueue: false })).catch((error: unknown) =>
      this.abandon(claim, error),
    );
    if (!status.held) return { acquired: false };
    this.keep(key, owner, claim, ttl);
    return { acquired: true, fencingToken: Number(status.sequence) };
  }

  /** Lets the lock end `ttl` from now. Returns false if the owner no longer holds it. */
  async renew(key: string, owner: string, ttl: number): Promise<boolean> {
    const held = this.held.get(nameOf(key, owner));
    if (held === undefined) return false;
    const { claim, end } = held;
    const { clock, timers } = this.locks[INTERNALS].runtime;
    // Until the answer, it is not known when the lock ends. After a failure, its owner relies on the old end.
    timers.cancel(end);
    const renewal = await this.ask(key, () => claim.renew(ttl)).catch((error: unknown) => {
      if (this.held.get(nameOf(key, owner)) === held) this.keep(key, owner, claim, end.dueAt - clock.now());
      throw error;
    });
    // It may have been released meanwhile.
    if (this.held.get(nameOf(key, owner))?.claim !== claim) return false;
    if (renewal === 'renewed') this.keep(key, owner, claim, ttl);
    else this.release(key, owner).catch(() => undefined);
    return renewal === 'renewed';
  }

  /** Frees the lock. Returns false if the owner no longer held it. After a failure, it goes on trying for some seconds. */
  async release(key: string, owner: string): Promise<boolean> {
    const claim = this.forget(key, owner);
    return (
      claim !== undefined && this.ask(key, () => claim.withdraw()).catch((error: unknown) => this.abandon(claim, error))
    );
  }

  /** Closes the backend, unless a LockModule still uses it. Nest calls it. */
  onApplicationShutdown(): Promise<void> {
    return this.locks.close();
  }

  /** A living process withdraws a lock that has ended. Otherwise it would stay in memory, and for a while on etcd. */
  private keep(key: string, owner: string, claim: BackendClaim, ttl: number): void {
    const { clock, timers } = this.locks[INTERNALS].runtime;
    this.forget(key, owner);
    const end = timers.set(clock.now() + ttl, false, () => void this.release(key, owner).catch(() => undefined));
    this.held.set(nameOf(key, owner), { claim, end });
  }

  private forget(key: string, owner: string): BackendClaim | undefined {
    const { claim, end } = this.held.get(nameOf(key, owner)) ?? {};
    this.locks[INTERNALS].runtime.timers.cancel(end);
    this.held.delete(nameOf(key, owner));
    return claim;
  }

  /** Withdraws a claim in the background, and throws the error. If that fails again and again, the claim ends with its lease. */
  private abandon(claim: BackendClaim, error: unknown): never {
    const runtime = this.locks[INTERNALS].runtime;
    const withdraw = async (failures: number): Promise<unknown> => {
      if (
        failures > MAX_WITHDRAWALS ||
        !(await sleep(runtime, getRetryDelayMs(runtime, failures), runtime.closingSignal))
      )
        return undefined;
      return withTimeout(runtime, () => claim.withdraw()).catch(() => withdraw(failures + 1));
    };
    void withdraw(1);
    throw error;
  }

  private ask<T>(key: string | undefined, call: () => MaybePromise<T>): Promise<T> {
    return withTimeout(this.locks[INTERNALS].runtime, call).catch((error: unknown) => {
      throw toLockError(error, { key, backend: this.locks.backend.name });
    });
  }
}

function nameOf(key: string, owner: string): string {
  return JSON.stringify([key, owner]);
}

/** The official package allows keys that no backend can store. A hash stands for each of them. */
function storedKey(key: string): string {
  const isStorable =
    key !== '' && !key.startsWith('\0') && key.isWellFormed() && Buffer.byteLength(key) <= MAX_KEY_BYTES;
  return isStorable ? key : `\0sha256:${createHash('sha256').update(key, 'utf16le').digest('base64url')}`;
}
