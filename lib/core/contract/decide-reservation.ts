import type { ReservationRequest } from './lock-backend.interface.js';

/**
 * What a backend does for a ReservationRequest:
 * - `'create'`: add the reservation with the next sequence, the revision 0 and a lease of `ttlMs`.
 * - `'confirm'`: increase the revision by 1, and leave the lease unchanged.
 * - `'extend'`: increase the revision by 1, and let the lease end `ttlMs` from now, which may be sooner than before.
 * - `'remove'`: remove the reservation, and grant the claims that can now hold the key.
 * - `'none'`: change nothing.
 */
export type ReservationDecision = 'create' | 'confirm' | 'extend' | 'remove' | 'none';

/**
 * Decides a request of `LockBackend.updateReservation`. Every success increases the revision or ends the reservation,
 * so a delayed `change` cannot undo a later success.
 *
 * @param isQueueEmpty Whether the key has neither a claim nor a reservation. Expired entries do not count.
 * @param current The reservation of the key, unless it has expired.
 */
export function decideReservation(
  request: ReservationRequest,
  isQueueEmpty: boolean,
  current: { readonly owner: string; readonly sequence: bigint; readonly revision: number } | undefined,
): ReservationDecision {
  switch (request.type) {
    case 'reserve':
      if (isQueueEmpty) return 'create';
      return current?.owner === request.owner ? 'confirm' : 'none';
    case 'change':
      if (current?.sequence !== request.sequence || current.revision !== request.revision) return 'none';
      return request.ttlMs === 0 ? 'remove' : 'extend';
    case 'read':
      return 'none';
  }
}
