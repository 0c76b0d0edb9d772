import { systemClock } from '../core/clock.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { Body, Lock } from '../core/lock.interface.js';
import type { AcquireOptions, LockKeys, RunOptions } from '../core/lock-options.interface.js';
import { LockManager } from '../core/lock-manager.js';
import { resolveTarget, validateReservationOptions } from '../core/reservation-options.js';
import { ReservationSnapshot } from '../core/reservation-snapshot.js';
import type {
  ExtendReservationOptions,
  Reservation,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReserveOptions,
  ReserveResult,
} from '../core/reservation.interface.js';
import { noopTransactions } from '../core/transaction-context.js';
import { MemoryBackend } from '../backends/memory/memory.backend.js';
import { LockService } from '../lock.service.js';

/**
 * A LockService that does not lock: every call gets its lock at once, even if other callers hold the same key. Use it
 * in tests that are not about locks:
 *
 * ```ts
 * .overrideProvider(LockService).useValue(new NoopLockService()) // for a testing module
 * attachLockService(new Orders(), new NoopLockService()) // for an instance without Nest
 * ```
 *
 * Every key can be reserved, and every reservation can be extended, released and run under, even if it was never made.
 *
 * Keys and options are still validated, and `LockService.current()` returns the lock of the running code. `inspect`
 * finds no locks, and `subscribe` reports no events. With `transaction: true`, the code runs without a transaction.
 * `currentTransaction` then returns the mocked client, and the callbacks of `afterCommit` run if the code succeeds.
 * This class is the only way to turn locking off: no option or environment variable does that.
 *
 * @throws LockConfigError if NODE_ENV is `production`.
 */
export class NoopLockService extends LockService {
  constructor() {
    if (process.env['NODE_ENV'] === 'production') {
      throw new LockConfigError(
        'NoopLockService does not lock and is only for tests. It cannot be used with NODE_ENV=production.',
      );
    }
    super({ backend: new MemoryBackend() });
  }

  override async acquire(keys: LockKeys, options?: AcquireOptions): Promise<Lock> {
    return createIsolatedManager().acquire(keys, options);
  }

  override async tryAcquire(keys: LockKeys, options?: AcquireOptions): Promise<Lock | null> {
    return createIsolatedManager().tryAcquire(keys, options);
  }

  override async run<T>(keys: LockKeys, body: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  override async run<T>(keys: LockKeys, options: RunOptions, body: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  override async run(...args: unknown[]): Promise<unknown> {
    return createIsolatedManager().run(...(args as Parameters<LockManager['run']>));
  }

  override async reserve(key: string, options: ReserveOptions): Promise<ReserveResult> {
    return createIsolatedManager().reserve(key, options);
  }

  override async extendReservation(
    target: ReservationTarget,
    options: ExtendReservationOptions,
  ): Promise<Reservation | null> {
    const { key, owner, sequence = BigInt(Math.floor(strictlyIncreasingClock.wall() * 1_000)) } = resolveTarget(target);
    validateReservationOptions('extend', options);
    return new ReservationSnapshot({ key, owner, sequence }, Date.now() + Math.ceil(options.ttlMs));
  }

  override async releaseReservation(target: ReservationTarget, options: ReservationCallOptions = {}): Promise<boolean> {
    resolveTarget(target);
    validateReservationOptions('release', options);
    return true;
  }

  override runWithReservation<T>(target: ReservationTarget, body: Body<T>): Promise<T>;
  override runWithReservation<T>(target: ReservationTarget, options: ReservationRunOptions, body: Body<T>): Promise<T>;
  override async runWithReservation<T>(
    target: ReservationTarget,
    optionsOrBody: ReservationRunOptions | Body<T> = {},
    maybeBody?: Body<T>,
  ): Promise<T> {
    const [options, body] = typeof optionsOrBody === 'function' ? [{}, optionsOrBody] : [optionsOrBody, maybeBody];
    if (body === undefined) {
      throw new LockConfigError('runWithReservation(reservation, options, body): body must be a function');
    }
    const { key } = resolveTarget(target);
    validateReservationOptions('run', options);
    return this.run(key, options, body);
  }
}

/** Creates a lock manager with its own empty backend, so that every key is free. */
function createIsolatedManager(): LockManager {
  return new LockManager({
    backend: new MemoryBackend({ clock: strictlyIncreasingClock }),
    transactions: noopTransactions,
  });
}

let lastWallTime = 0;
/**
 * A clock whose wall time advances by at least two microseconds on each read, so that at least one microsecond remains
 * after rounding. Fencing tokens are derived from the wall time, so two calls never get the same token, although their
 * backends are separate.
 */
const strictlyIncreasingClock = {
  ...systemClock,
  wall: () => (lastWallTime = Math.max(lastWallTime + 0.002, Date.now())),
};
