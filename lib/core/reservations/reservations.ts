import { LockBackendError } from '../../errors/lock-backend.error.js';
import { toDate } from '../../utils/clock.js';
import { sleep } from '../../utils/sleep.js';
import type { LockKeys } from '../api/lock-options.interface.js';
import type { ResolvedManagerOptions } from '../api/options.js';
import type {
  ExtendReservationOptions,
  KeyHolder,
  Reservation,
  ReservationCallOptions,
  ReservationTargets,
  ReserveManyResult,
  ReserveOptions,
  ReserveResult,
} from '../api/reservation.interface.js';
import { getClaimName, type QueueEntry } from '../contract/lock-backend.interface.js';
import { WITHDRAWAL_RETRY_LEASE_FACTOR } from '../queue/claim.js';
import type { Lifecycle } from '../queue/lifecycle.js';
import type { Runtime } from '../runtime/runtime.js';
import { ReservationCall } from './reservation-call.js';
import { isReservation, isTarget, type ReservationEntry } from './reservation-entry.js';
import {
  isList,
  type ResolvedTarget,
  resolveKeys,
  resolveTargets,
  sortTargets,
  validateReservationOptions,
} from './reservation-options.js';
import { ReservationSnapshot } from './reservation-snapshot.js';

/**
 * The delays after which the withdrawal of a failed `reserve` is repeated, as multiples of `leaseMs`. A request that
 * was still on its way may create the reservation after the first withdrawal.
 */
const WITHDRAWAL_REPEAT_LEASE_FACTORS = [0.1, 1];

/**
 * Reserves, extends and releases keys for LockManager, which documents these methods. It keeps no state between calls,
 * because a reservation exists only in the backend. See docs/adr/0014.
 *
 * A call for several keys handles one key after the other. It reserves them in ascending order, and releases them in
 * descending order. So of two calls for the same keys, the one that gets the first key also gets the others.
 */
export class Reservations {
  constructor(
    private readonly runtime: Runtime,
    private readonly lifecycle: Lifecycle,
    private readonly options: ResolvedManagerOptions,
  ) {}

  async reserve(keys: LockKeys, options: ReserveOptions): Promise<ReserveResult | ReserveManyResult> {
    const { pendingWrites, random } = this.runtime;
    const sortedKeys = resolveKeys(keys);
    const givenKeys = [...new Set([keys].flat())];
    validateReservationOptions('reserve', options);
    const { owner = random.id(), operation } = options;
    const fields = { owner, ttlMs: Math.ceil(options.ttlMs), process: this.options.encodeProcessInfo(operation) };
    const calls = new Map<string, ReservationCall>();
    const created = new Map<string, ReservationEntry>();
    const reserveKeys = async (): Promise<ReserveResult | ReserveManyResult> => {
      // Look first, because two refused calls of one owner would confirm each other's keys, and could not undo them.
      for (const key of sortedKeys.slice(1)) {
        const entry = await this.read(key, options);
        if (entry !== undefined && entry.reservation?.owner !== owner)
          return { reserved: false, key, holder: this.toKeyHolder(entry) };
      }
      const entries = new Map<string, ReservationEntry>();
      for (const key of sortedKeys) {
        // All repetitions of the request have this ID, so the call recognizes its reservation after a lost response.
        const id = random.id();
        const call = this.createCall(key);
        calls.set(key, call);
        const { isApplied, entry } = await call.run(options, () => call.send({ type: 'reserve', key, id, ...fields }));
        if (!isApplied || !isReservation(entry)) {
          await this.undo(created, options);
          return { reserved: false, key, holder: this.toKeyHolder(entry) };
        }
        entries.set(key, entry);
        if (entry.id !== id) continue;
        created.set(key, entry);
        this.emit('reserved', key, entry, operation);
      }
      const reservations = toReservations(givenKeys, entries);
      const reservation = isList(keys) ? undefined : reservations[0];
      if (reservation !== undefined) return { reserved: true, isNew: created.size > 0, reservation };
      return { reserved: true, reservations, created: reservations.filter(({ key }) => created.has(key)) };
    };
    // A failed call with a given owner is not withdrawn, because a repeated call may already rely on its reservations.
    if (options.owner !== undefined) return this.runAsOneCall(reserveKeys);
    // If a shutdown rejects this call, it must keep the backend open for the withdrawals.
    pendingWrites.add();
    try {
      return await this.runAsOneCall(reserveKeys);
    } catch (error) {
      for (const [key, { mayTakeEffect }] of calls) {
        const onReleased = (entry: ReservationEntry): void => {
          if (created.delete(key)) this.emit('reservation-released', key, entry, operation);
        };
        if (mayTakeEffect) void this.runtime.runDetached(() => this.withdraw({ key, owner }, onReleased));
      }
      throw error;
    } finally {
      pendingWrites.done();
    }
  }

  async extend(
    targets: ReservationTargets,
    options: ExtendReservationOptions,
  ): Promise<Reservation | readonly Reservation[] | null> {
    const resolved = resolveTargets(targets);
    validateReservationOptions('extend', options);
    const sorted = sortTargets(resolved);
    return this.runAsOneCall(async () => {
      // Extend nothing if a reservation is missing. The change of the first key begins with such a read anyway.
      for (const target of sorted.slice(1)) if (!isTarget(await this.read(target.key, options), target)) return null;
      const entries = new Map<string, ReservationEntry>();
      for (const target of sorted) {
        const entry = await this.change(target, Math.ceil(options.ttlMs), options);
        if (entry === undefined) return null;
        entries.set(target.key, entry);
        this.emit('reservation-extended', target.key, entry, options.operation);
      }
      const reservations = toReservations([...new Set(resolved.map(({ key }) => key))], entries);
      return isList(targets) ? reservations : (reservations[0] ?? null);
    });
  }

  async release(targets: ReservationTargets, options: ReservationCallOptions): Promise<boolean> {
    const sorted = sortTargets(resolveTargets(targets));
    validateReservationOptions('release', options);
    return this.runAsOneCall(async () => {
      let hasReleasedAll = true;
      for (const target of sorted.toReversed()) {
        const entry = await this.change(target, 0, options);
        if (entry === undefined) hasReleasedAll = false;
        else this.emit('reservation-released', target.key, entry, options.operation);
      }
      return hasReleasedAll;
    });
  }

  private async read(key: string, options: ReservationCallOptions): Promise<QueueEntry | undefined> {
    const call = this.createCall(key);
    return (await call.run(options, () => call.send({ type: 'read', key }))).entry;
  }

  /** Makes a shutdown wait for all steps of a call, and not only for the current one. */
  private async runAsOneCall<T>(steps: () => Promise<T>): Promise<T> {
    const pendingCall = this.lifecycle.calls.add();
    try {
      return await steps();
    } finally {
      pendingCall.done();
    }
  }

  /**
   * Removes the reservations that a refused call has created. One whose revision is no longer 0 stays, because another
   * call of the owner may have confirmed or extended it, and rely on it. A random owner has no other calls.
   */
  private async undo(created: ReadonlyMap<string, ReservationEntry>, options: ReserveOptions): Promise<void> {
    for (const [key, own] of [...created].toReversed()) {
      const call = this.createCall(key);
      const revision = options.owner === undefined ? own.reservation.revision : 0;
      const request = { type: 'change', key, sequence: own.sequence, revision, ttlMs: 0 } as const;
      const { isApplied, entry } = await call.run(options, () => call.send(request));
      const wasRemoved = isApplied || (call.hasUnknownOutcome && entry?.id !== own.id);
      if (wasRemoved) this.emit('reservation-released', key, own, options.operation);
    }
  }

  /** Releases what a failed `reserve` may have created for a random owner, which its caller cannot know. */
  private async withdraw(target: ResolvedTarget, onReleased: (entry: ReservationEntry) => void): Promise<void> {
    const { runtime } = this;
    const { leaseMs } = this.options;
    const release = async (): Promise<void> => {
      const call = this.createCall(target.key);
      const timeoutMs = WITHDRAWAL_RETRY_LEASE_FACTOR * leaseMs;
      const entry = await call.runInBackground(timeoutMs, () => sendChange(call, target, 0));
      if (entry !== undefined) onReleased(entry);
    };
    try {
      await release();
      for (const factor of WITHDRAWAL_REPEAT_LEASE_FACTORS)
        if (await sleep(runtime, factor * leaseMs, runtime.closingSignal)) await release();
    } catch {
      // The caller already has an error. If the reservation exists, it expires by itself.
    }
  }

  private change(
    target: ResolvedTarget,
    ttlMs: number,
    options: ReservationCallOptions,
  ): Promise<ReservationEntry | undefined> {
    const call = this.createCall(target.key);
    return call.run(options, () => sendChange(call, target, ttlMs));
  }

  private createCall(key: string): ReservationCall {
    return new ReservationCall(this.runtime, this.lifecycle, key);
  }

  private toKeyHolder(entry: QueueEntry | undefined): KeyHolder {
    if (isReservation(entry)) {
      return { owner: entry.reservation.owner, expiresAt: toDate(entry.reservation.expiresAt) };
    }
    const leaseEnd = this.runtime.clock.wall() + (entry?.leaseLeftMs ?? 0);
    return { owner: undefined, expiresAt: leaseEnd === Infinity ? undefined : toDate(leaseEnd) };
  }

  private emit(
    type: 'reserved' | 'reservation-extended' | 'reservation-released',
    key: string,
    { id, reservation: { owner, expiresAt } }: ReservationEntry,
    operation: string | undefined,
  ): void {
    const { events } = this.runtime;
    if (!events.hasListeners) return;
    events.emit({ type, key, operation, claim: getClaimName(id), owner, expiresAt: toDate(expiresAt) });
  }
}

/**
 * Lets the reservation end `ttlMs` from now, or releases it if `ttlMs` is 0. Returns its latest entry, or undefined
 * if there is no such reservation.
 *
 * The request names the sequence and the revision that were read. A delayed copy of it therefore cannot undo what a
 * later call has confirmed, or affect a later reservation of the same owner.
 */
async function sendChange(
  call: ReservationCall,
  target: ResolvedTarget,
  ttlMs: number,
): Promise<ReservationEntry | undefined> {
  const { key, owner } = target;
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
}

function toReservations(keys: readonly string[], entries: ReadonlyMap<string, ReservationEntry>): Reservation[] {
  return keys.flatMap((key) => {
    const entry = entries.get(key);
    if (entry === undefined) return [];
    const { reservation, sequence } = entry;
    return new ReservationSnapshot({ key, owner: reservation.owner, sequence }, reservation.expiresAt);
  });
}
