import { decideReservation } from '../../core/contract/decide-reservation.js';
import type { ReservationRequest, ReservationResponse } from '../../core/contract/lock-backend.interface.js';
import type { Clock } from '../../utils/clock.js';
import { createEntry, PENDING_VERSION } from './queue-codec.js';
import type { QueueDraft } from './queue-draft.js';
import type { QueueOperation, ResultFactory } from './queue-writer.js';

/** Returns the operation that applies a reservation request to the queue of its key. */
export function createReservationOperation(
  request: ReservationRequest,
  clock: Clock,
): QueueOperation<ReservationResponse> {
  const decide = (draft: QueueDraft): ResultFactory<ReservationResponse> | 'postponed' => {
    const outcome = applyRequest(request, draft, clock.wall());
    if (outcome === 'postponed') return outcome;
    // Once a process has reported a reservation as expired, no other process may still extend it.
    draft.forceWriteIfAnyExpired();
    draft.forceWriteIfJoinTimeCorrected();
    const isApplied = outcome === 'applied';
    const reported = draft.reservationEntry ?? draft.first;
    const entry = reported && draft.describe(reported);
    return (version) => ({
      isApplied,
      entry: entry?.sequence === PENDING_VERSION ? { ...entry, sequence: version } : entry,
    });
  };
  return { kind: 'reservation', decide };
}

/** Changes the draft as `decideReservation` decides. `now` is the wall time in milliseconds since 1970. */
function applyRequest(
  request: ReservationRequest,
  draft: QueueDraft,
  now: number,
): 'applied' | 'not-applied' | 'postponed' {
  const entry = draft.reservationEntry;
  const current = entry?.reservation && { ...entry.reservation, sequence: entry.sequence };
  const decision = decideReservation(request, draft.first === undefined, current);
  if (request.type === 'reserve' && decision === 'create') {
    const ordinal = draft.getNextOrdinal(1);
    if (ordinal === undefined) return 'postponed';
    const { id, owner, ttlMs, process: description } = request;
    const reservation = { owner, revision: 0, expiresAt: now + ttlMs };
    draft.join(
      createEntry({ id, maxHolders: 1, leaseMs: ttlMs, since: now, ordinal, process: description }, { reservation }),
    );
    return 'applied';
  }
  if (request.type === 'read' || decision === 'none' || entry?.reservation === undefined) return 'not-applied';
  if (decision === 'remove') {
    draft.remove(entry.id);
    return 'applied';
  }
  const { owner, revision } = entry.reservation;
  const expiresAt = decision === 'extend' ? now + request.ttlMs : entry.reservation.expiresAt;
  draft.replace({ ...entry, reservation: { owner, revision: revision + 1, expiresAt } });
  if (decision === 'extend') draft.renew(entry.id, request.ttlMs);
  return 'applied';
}
