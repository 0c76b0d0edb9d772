export {
  currentTick,
  type JobOptions,
  OnOneInstance,
  type OnOneInstanceOptions,
  WithoutOverlapping,
} from './jobs/decorators.js';
export {
  LeaderElection,
  type LeaderElectionOptions,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from './jobs/leader-election.js';
export { type LockErrorAnswer, type LockErrorAnswering, LockErrorFilter } from './error-responses.js';
export { LockInterceptor } from './locked/interceptor.js';
export type { LockModuleExtras, LockModuleOptions, LockOptionsFactory } from './module-options.js';
export { LockModule } from './module.js';
export { LOCK_MODULE_OPTIONS } from './imported-modules.js';
export { getLockServiceToken, InjectLockService, LockService } from './service.js';
export { Locked } from './locked/decorator.js';
export { lockedMetadata, type LockedMetadata } from './locked/metadata.js';
export type { Busy } from './locked/on-busy.js';
export type { LockedOptions, LockSignal } from './locked/keys-and-options.js';
export type { LockedDecorator, LockKey } from './locked/decorator-types.js';
