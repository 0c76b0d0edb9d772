export type {
  Answer,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  Held,
  LockBackend,
  QueueEntry,
  Renewal,
  StoredReport,
  Waiting,
} from './backend.js';
export type { Alarm, Clock, Random } from './clock.js';
export {
  isLockError,
  LockBackendError,
  LockConfigError,
  LockError,
  type LockErrorCode,
  LockLostError,
  LockReentrancyError,
  LockUnavailableError,
  type LossReason,
  NotSentError,
} from './errors.js';
export type { LockEvent, LockListener, LockOwner, TickOutcome } from './events.js';
export type { ClaimReport, QueueReport } from './inspection.js';
export type { LeadOptions } from './leadership.js';
export type { Lock } from './lock.js';
export { LockManager } from './lock-manager.js';
export type { AcquireOptions, Keys, LockManagerOptions, LockTransactions, RunOptions } from './options.js';
export { countHolders, type LockMode } from './sharing-rule.js';
export type { LockTrace } from './tracing.js';
