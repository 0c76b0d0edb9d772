// The entry point `nestjs-locked/backend`, for authors of backends and stores. Applications import a ready-made backend
// from its own entry point instead, such as `nestjs-locked/postgres`.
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
  WithdrawResult,
} from '../core/contract/lock-backend.interface.js';
export {
  type RecordContent,
  type RecordStore,
  type RecordWriteResult,
  type StoredRecord,
} from '../core/contract/record-store.interface.js';
export { NotSentError } from '../errors/not-sent.error.js';
export { CasBackend, type CasBackendOptions } from '../backends/cas/cas.backend.js';
export type {
  CasEdit,
  CasStore,
  CasWrite,
  Version,
  VersionedValue,
  WriteResult,
} from '../backends/cas/cas-store.interface.js';
