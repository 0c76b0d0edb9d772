import { LockBackendError } from '../errors/lock-backend.error.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { LockReentrancyError } from '../errors/lock-reentrancy.error.js';
import { isLockError } from '../errors/lock.error.js';
import { toDate } from './clock.js';
import { validateKey } from './keys.js';
import type { Lifecycle } from './lifecycle.js';
import { getClaimName, type QueueEntry } from './lock-backend.interface.js';
import { lockContextStorage } from './lock-context.js';
import type { RunOptions } from './lock-options.interface.js';
import type { Body } from './lock.interface.js';
import type { LockRequest, ResolvedManagerOptions } from './options.js';
import { ReservationCall } from './reservation-call.js';
import { type ResolvedTarget, resolveTarget, validateReservationOptions } from './reservation-options.js';
import { ReservationSnapshot } from './reservation-snapshot.js';
import type {
  ExtendReservationOptions,
  KeyHolder,
  Reservation,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReserveOptions,
  ReserveResult,
} from './reservation.interface.js';
import type { Runtime } from './runtime.js';

/** The entry of a reservation in the queue of its key. */
type ReservationEntry = QueueEntry & Required<Pick<QueueEntry, 'sequence' | 'reservation'>>;

/** The two steps of `LockManager.run`. */
export interface LockRunner {
  resolveOptions(options: RunOptions): LockRequest;
  run<T>(key: string, request: LockRequest, body: Body<T>): Promise<T>;
}

/**
 * Implements the reservation methods of LockManager, which documents them. It keeps no state between calls, because a
 * reservation exists only in the backend. See docs/adr/0038.
 */
export class Reservations {
  constructor(
    private readonly runtime: Runtime,
    private readonly lifecycle: Lifecycle,
    private readonly options: ResolvedManagerOptions,
    private readonly runner: LockRunner,
  ) {}

  async reserve(key: string, options: ReserveOptions): Promise<ReserveResult> {
    const { random } = this.runtime;
    validateKey(key);
    validateReservationOptions('reserve', options);
    const { owner: reservedBy = random.id(), operation } = options;
    const ttlMs = Math.ceil(options.ttlMs);
    const processDescription = this.options.encodeOwner(operation);
    // All repetitions of the request have this ID, so the call recognizes its own reservation after a lost response.
    const id = random.id();
    const call = this.createCall(key);
    const { isApplied, entry } = await call.run(options, () =>
      call.send({ type: 'reserve', key, id, reservedBy, ttlMs, owner: processDescription }),
    );
    if (!isApplied || !isReservation(entry)) return { reserved: false, holder: this.toKeyHolder(entry) };
    const isNew = entry.id === id;
    if (isNew) this.emit('reserved', key, entry, operation);
    return { reserved: true, isNew, reservation: toReservation(key, entry) };
  }

  async extend(target: ReservationTarget, options: ExtendReservationOptions): Promise<Reservation | null> {
    const resolved = resolveTarget(target);
    validateReservationOptions('extend', options);
    const entry = await this.change(resolved, Math.ceil(options.ttlMs), options);
    if (entry === undefined) return null;
    this.emit('reservation-extended', resolved.key, entry, options.operation);
    return toReservation(resolved.key, entry);
  }

  async release(target: ReservationTarget, options: ReservationCallOptions): Promise<boolean> {
    const resolved = resolveTarget(target);
    validateReservationOptions('release', options);
    const entry = await this.change(resolved, 0, options);
    if (entry !== undefined) this.emit('reservation-released', resolved.key, entry, options.operation);
    return entry !== undefined;
  }

  async run<T>(target: ReservationTarget, options: ReservationRunOptions, body: Body<T> | undefined): Promise<T> {
    if (typeof body !== 'function') {
      throw new LockConfigError('runWithReservation(reservation, options, body): body must be a function');
    }
    const resolved = resolveTarget(target);
    const { key } = resolved;
    validateReservationOptions('run', options);
    const request = this.runner.resolveOptions(options);
    if (lockContextStorage.getStore()?.findLock(this.runtime.backend, key) !== undefined) {
      throw new LockReentrancyError(
        key,
        'runWithReservation cannot be nested in a lock on the same key. Use run with reentrant: true instead.',
      );
    }
    this.options.transactions?.assertNotInTransaction(key);
    // A shutdown must wait for both steps as for one call.
    const pendingCall = this.lifecycle.calls.add();
    try {
      const reservationSequence = await this.readSequenceForRun(resolved, request);
      return await this.runner.run(key, { ...request, waitMs: 0, reservationSequence }, body);
    } finally {
      pendingCall.done();
    }
  }

  /** Returns the sequence of the reservation. A failure emits the same event as a failed acquisition of a lock. */
  private async readSequenceForRun(target: ResolvedTarget, request: LockRequest): Promise<bigint> {
    const { clock, events } = this.runtime;
    const { key } = target;
    const call = this.createCall(key);
    const startedAt = clock.now();
    try {
      const { entry } = await call.run(request, () => call.send({ type: 'read', key }));
      if (isTarget(entry, target)) return entry.sequence;
      throw new LockNotAcquiredError(key, { waitedMs: clock.now() - startedAt, ahead: 0, reason: 'not-reserved' });
    } catch (error) {
      if (events.hasListeners) {
        const fields = { key, operation: request.operation, waitedMs: clock.now() - startedAt };
        if (!request.signal?.aborted && isLockError(error)) events.emit({ type: 'acquire-failed', error, ...fields });
        else events.emit({ type: 'aborted', ...fields });
      }
      throw error;
    }
  }

  /**
   * Lets the reservation end `ttlMs` from now, or releases it if `ttlMs` is 0. Returns its latest entry, or undefined
   * if there is no such reservation.
   *
   * The request names the sequence and the revision that were read. A delayed copy of it therefore cannot undo what a
   * later call has confirmed, or affect a later reservation of the same owner.
   */
  private change(
    target: ResolvedTarget,
    ttlMs: number,
    options: ReservationCallOptions,
  ): Promise<ReservationEntry | undefined> {
    const { key, owner } = target;
    const call = this.createCall(key);
    return call.run(options, async () => {
      const { entry: found } = await call.send({ type: 'read', key });
      if (!isTarget(found, target)) return undefined;
      const { sequence } = found;
      let current = found;
      for (;;) {
        const { revision } = current.reservation;
        const { isApplied, entry } = await call.send({ type: 'change', key, sequence, revision, ttlMs });
        if (!isTarget(entry, { key, owner, sequence })) {
          // The reservation is gone. After a lost response, this call's own release is the likely cause.
          return ttlMs === 0 && (isApplied || call.hasUnknownOutcome) ? current : undefined;
        }
        if (isApplied) return entry;
        // Without this check, a faulty backend that responds synchronously would block the event loop forever.
        if (entry.reservation.revision === revision) {
          throw new LockBackendError(key, 'the backend refused to change a reservation that has the expected revision');
        }
        current = entry;
      }
    });
  }

  private createCall(key: string): ReservationCall {
    return new ReservationCall(this.runtime, this.lifecycle, key);
  }

  private toKeyHolder(entry: QueueEntry | undefined): KeyHolder {
    if (isReservation(entry)) {
      return { owner: entry.reservation.reservedBy, expiresAt: toDate(entry.reservation.expiresAt) };
    }
    const leaseEnd = this.runtime.clock.wall() + (entry?.leaseLeftMs ?? 0);
    return { owner: undefined, expiresAt: leaseEnd === Infinity ? undefined : toDate(leaseEnd) };
  }

  private emit(
    type: 'reserved' | 'reservation-extended' | 'reservation-released',
    key: string,
    { id, reservation: { reservedBy, expiresAt } }: ReservationEntry,
    operation: string | undefined,
  ): void {
    const { events } = this.runtime;
    if (!events.hasListeners) return;
    events.emit({ type, key, operation, claim: getClaimName(id), reservedBy, expiresAt: toDate(expiresAt) });
  }
}

function isReservation(entry: QueueEntry | undefined): entry is ReservationEntry {
  return entry?.reservation !== undefined && entry.sequence !== undefined;
}

function isTarget(entry: QueueEntry | undefined, { owner, sequence }: ResolvedTarget): entry is ReservationEntry {
  if (!isReservation(entry) || entry.reservation.reservedBy !== owner) return false;
  return sequence === undefined || entry.sequence === sequence;
}

function toReservation(key: string, { sequence, reservation }: ReservationEntry): Reservation {
  return new ReservationSnapshot({ key, owner: reservation.reservedBy, sequence }, reservation.expiresAt);
}
