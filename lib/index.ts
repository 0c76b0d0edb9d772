// The entry point `nestjs-locked`. Each backend has its own, such as `nestjs-locked/redis`, because it needs a client
// library.
export * from './core/index.js';
export { OnOneInstance } from './decorators/on-one-instance.decorator.js';
export { WithoutOverlapping } from './decorators/without-overlapping.decorator.js';
export type { JobOptions, OnOneInstanceOptions } from './scheduling/job-options.interface.js';
export { currentTick } from './scheduling/scheduled-job.js';
export { LeaderElection } from './decorators/leader-election.decorator.js';
export type {
  LeaderElectionOptions,
  OnLeadershipAcquired,
  OnLeadershipLost,
} from './scheduling/leader-election.interface.js';
export type { LockErrorResponse, LockErrorResponseFactory } from './filters/lock-error-response.interface.js';
export { LockErrorFilter } from './filters/lock-error.filter.js';
export { LockInterceptor } from './interceptors/lock.interceptor.js';
export type { LockModuleExtras, LockModuleOptions, LockOptionsFactory } from './lock-module-options.interface.js';
export { LockModule } from './lock.module.js';
export { LOCK_MODULE_OPTIONS } from './lock.constants.js';
export { InjectLockService } from './decorators/inject-lock-service.decorator.js';
export { getLockServiceToken } from './invocation/get-lock-service-token.util.js';
export { LockService } from './lock.service.js';
export { Locked } from './decorators/locked.decorator.js';
export { getLockedMetadata, type LockedMetadata } from './invocation/lock-metadata.util.js';
export type { LockBusyContext } from './invocation/locked-options.interface.js';
export type { LockedOptions, LockSignal } from './invocation/locked-options.interface.js';
export type { LockedDecorator, LockKey } from './decorators/locked.types.js';
