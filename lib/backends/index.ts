// The entry point `nestjs-locked/backend`, for authors of backends and stores. Applications import a ready-made backend
// from its own entry point instead, such as `nestjs-locked/postgres`.
export type { TimerHandle, Clock, Random } from '../core/clock.js';
export { decideReservation, type ReservationDecision } from '../core/decide-reservation.js';
export type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  HeldStatus,
  LockBackend,
  QueueEntry,
  RenewResult,
  ReservationRequest,
  ReservationResponse,
  WaitingStatus,
} from '../core/lock-backend.interface.js';
export { countHolders } from '../core/lock-mode.js';
export {
  MAX_RECORD_BYTES,
  type RecordContent,
  type RecordStore,
  type RecordWriteResult,
  type StoredRecord,
} from '../core/record-store.interface.js';
export { ResponseTimeouts } from '../core/response-timeouts.js';
export { NotSentError } from '../errors/not-sent.error.js';
export { CasBackend, type CasBackendOptions } from './cas/cas.backend.js';
export type { CasEdit, CasStore, CasWrite, Version, VersionedValue, WriteResult } from './cas/cas-store.interface.js';
export { MemoryStore } from './cas/memory.store.js';
