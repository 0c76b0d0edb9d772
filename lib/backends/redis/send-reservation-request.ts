import type { ReservationRequest, ReservationResponse } from '../../core/contract/lock-backend.interface.js';
import type { CallVerb, RedisBucket } from './redis-bucket.js';
import { type StoredClaim, toQueueEntry } from './to-queue-entry.js';

/** The reply to a request, as `reservations.lua.ts` documents it. */
type ReservationReply = ['late'] | [applied: 0 | 1] | [applied: 0 | 1, held: 0 | 1, ...StoredClaim];

/** Translates a request for a reservation into a call of the Lua script. */
export function sendReservationRequest(bucket: RedisBucket, request: ReservationRequest): Promise<ReservationResponse> {
  const [verb, payload] = toCall(request);
  // A read and a release need no standbys. A refusal does, for the reason that `isDecision` of a claim gives.
  const needsConfirmation = (): boolean => request.type !== 'read' && request.ttlMs > 0;
  const parseReply = (reply: unknown): ReservationResponse => toResponse(reply as ReservationReply);
  return bucket.call(verb, bucket.getQueueKey(request.key), payload, parseReply, needsConfirmation);
}

function toCall(request: ReservationRequest): [verb: CallVerb, payload: string] {
  switch (request.type) {
    case 'reserve': {
      const owner = Buffer.from(request.owner).toString('base64url');
      return ['reserve', `${Math.ceil(request.ttlMs)} ${owner}:${request.id} ${request.process ?? ''}`];
    }
    case 'read':
      return ['readReservation', ''];
    case 'change':
      return ['changeReservation', `${request.sequence} ${request.revision} ${Math.ceil(request.ttlMs)}`];
  }
}

function toResponse(reply: ReservationReply): ReservationResponse {
  if (reply[0] === 'late') throw new Error('the request reached the server too late');
  if (reply.length === 1) return { isApplied: reply[0] === 1, entry: undefined };
  const [applied, held, ...claim] = reply;
  return { isApplied: applied === 1, entry: toQueueEntry(claim, held === 1) };
}
