import { MemoryBackend } from '../backends/memory/memory.backend.js';
import { normalizeKeys } from '../core/api/keys.js';
import type { AcquireOptions, LockKeys, RunOptions } from '../core/api/lock-options.interface.js';
import type { Body, Lock } from '../core/api/lock.interface.js';
import type {
  ExtendReservationOptions,
  Reservation,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReservationTargets,
  ReserveManyResult,
  ReserveOptions,
  ReserveResult,
} from '../core/api/reservation.interface.js';
import { resolveCallbackArguments } from '../core/api/resolve-callback-arguments.js';
import type { LockBackend } from '../core/contract/lock-backend.interface.js';
import { isTestDouble, markAsTestDouble } from '../core/contract/test-double.js';
import { lockContextStorage } from '../core/handles/lock-context.js';
import { LockManager } from '../core/lock-manager.js';
import {
  isList,
  resolveRun,
  resolveTargets,
  validateReservationOptions,
} from '../core/reservations/reservation-options.js';
import { ReservationSnapshot } from '../core/reservations/reservation-snapshot.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockService } from '../lock.service.js';
import { systemClock } from '../utils/clock.js';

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
 * finds no locks, and `subscribe` reports no events. `fence` skips a mocked transaction. Nested calls with
 * `reentrant: true` run under the lock of their caller, as they do with the real service. A shutdown does not wait for
 * running calls.
 *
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
    super({ backend: markAsTestDouble(new MemoryBackend()) });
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
    const runArgs = args as Parameters<LockManager['run']>;
    const [keys, options] = runArgs;
    const backend = options?.reentrant === true ? findBackendOfOuterLock(keys) : undefined;
    return (backend === undefined ? createIsolatedManager() : new LockManager({ backend })).run(...runArgs);
  }

  override reserve(key: string, options: ReserveOptions): Promise<ReserveResult>;
  override reserve(keys: readonly string[], options: ReserveOptions): Promise<ReserveManyResult>;
  override reserve(keys: LockKeys, options: ReserveOptions): Promise<ReserveResult | ReserveManyResult>;
  override async reserve(keys: LockKeys, options: ReserveOptions): Promise<ReserveResult | ReserveManyResult> {
    return createIsolatedManager().reserve(keys, options);
  }

  override extendReservation(target: ReservationTarget, options: ExtendReservationOptions): Promise<Reservation | null>;
  override extendReservation(
    targets: readonly ReservationTarget[],
    options: ExtendReservationOptions,
  ): Promise<readonly Reservation[] | null>;
  override extendReservation(
    targets: ReservationTargets,
    options: ExtendReservationOptions,
  ): Promise<Reservation | readonly Reservation[] | null>;
  override async extendReservation(
    targets: ReservationTargets,
    options: ExtendReservationOptions,
  ): Promise<Reservation | readonly Reservation[] | null> {
    const resolved = resolveTargets(targets);
    validateReservationOptions('extend', options);
    const reservations = resolved.map(
      ({ key, owner, sequence = BigInt(Math.floor(strictlyIncreasingClock.wall() * 1_000)) }) =>
        new ReservationSnapshot({ key, owner, sequence }, Date.now() + Math.ceil(options.ttlMs)),
    );
    return isList(targets) ? reservations : (reservations[0] ?? null);
  }

  override async releaseReservation(
    targets: ReservationTargets,
    options: ReservationCallOptions = {},
  ): Promise<boolean> {
    resolveTargets(targets);
    validateReservationOptions('release', options);
    return true;
  }

  override runWithReservation<T>(targets: ReservationTargets, body: Body<T>): Promise<T>;
  override runWithReservation<T>(
    targets: ReservationTargets,
    options: ReservationRunOptions,
    body: Body<T>,
  ): Promise<T>;
  override async runWithReservation<T>(
    targets: ReservationTargets,
    optionsOrBody: ReservationRunOptions | Body<T>,
    maybeBody?: Body<T>,
  ): Promise<T> {
    const { options = {}, body } = resolveCallbackArguments('runWithReservation', optionsOrBody, maybeBody);
    const run = resolveRun(targets, options);
    return this.run([...run.otherKeys, ...run.targets.map(({ key }) => key)], run.runOptions, body);
  }
}

/** Returns the backend on which the running code holds one of the keys. `fence` needs the same token in both calls. */
function findBackendOfOuterLock(keys: LockKeys): LockBackend | undefined {
  const wanted = normalizeKeys(keys);
  const contexts = [...(lockContextStorage.getStore()?.walkOutward() ?? [])];
  return contexts.find(({ backend, lock }) => isTestDouble(backend) && lock?.keys.some((key) => wanted.includes(key)))
    ?.backend;
}

/** Creates a lock manager with its own empty backend, so that every key is free. */
function createIsolatedManager(): LockManager {
  return new LockManager({ backend: markAsTestDouble(new MemoryBackend({ clock: strictlyIncreasingClock })) });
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
