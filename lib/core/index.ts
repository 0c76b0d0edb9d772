// The part of the main entry point that does not depend on Nest.
export { LockBackendError } from '../errors/lock-backend.error.js';
export { LockConfigError } from '../errors/lock-config.error.js';
export { LockLostError, type LossReason } from '../errors/lock-lost.error.js';
export { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
export { LockReentrancyError } from '../errors/lock-reentrancy.error.js';
export { isLockError } from '../errors/is-lock-error.js';
export { LockError, type LockErrorCode } from '../errors/lock.error.js';
export type { LockEvent, LockListener, TickOutcome } from './api/lock-event.interface.js';
export type { ProcessInfo } from './api/process-info.js';
export type { ClaimInfo, LockInfo } from './api/lock-info.js';
export type { LeaderOptions } from './api/lock-options.interface.js';
export type { Lock } from './api/lock.interface.js';
export { LockManager } from './lock-manager.js';
export type { AcquireOptions, LockKeys, LockManagerOptions, RunOptions } from './api/lock-options.interface.js';
export type { LockMode } from './contract/lock-mode.js';
export type {
  ExtendReservationOptions,
  KeyHolder,
  Reservation,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReservationTargets,
  ReserveManyResult,
  ReserveOptions,
  ReserveResult,
} from './api/reservation.interface.js';
