// The entry point `nestjs-locked`. The others, such as `nestjs-locked/redis`, are the files in `entries`. Each backend
// has its own, so that an application loads only the client library that it uses.
export * from './core/index.js';
export { InjectLockService } from './decorators/inject-lock-service.decorator.js';
export { LeaderElection } from './features/jobs/decorators/leader-election.decorator.js';
export { Locked } from './decorators/locked.decorator.js';
export type { LockedDecorator, LockKeysOrResolver } from './decorators/locked.types.js';
export { OnOneInstance } from './features/jobs/decorators/on-one-instance.decorator.js';
export { WithoutOverlapping } from './features/jobs/decorators/without-overlapping.decorator.js';
export type { LockErrorResponse, LockErrorResponseFactory } from './errors/lock-error-response.interface.js';
export { LockErrorFilter } from './filters/lock-error.filter.js';
export type { LockInterceptorOptions } from './interceptors/lock-interceptor-options.interface.js';
export { LockInterceptor } from './interceptors/lock.interceptor.js';
export type { LockBusyContext, LockedOptions, LockSignal } from './invocation/locked-options.interface.js';
export type { LockModuleExtras, LockModuleOptions, LockOptionsFactory } from './lock-module-options.interface.js';
export { LOCK_MODULE_OPTIONS } from './lock.constants.js';
export { LockModule } from './lock.module.js';
export { getLockServiceToken, LockService } from './lock.service.js';
export type { ProviderKey } from './features/jobs/scheduling/create-key-resolver.js';
export type {
  JobOptions,
  OnOneInstanceOptions,
  ScheduledJobOptions,
} from './features/jobs/scheduling/job-options.interface.js';
export { JobScheduler } from './features/jobs/scheduling/job-scheduler.js';
export type {
  LeaderElectionOptions,
  OnLeadershipAcquired,
  OnLeadershipLost,
} from './features/jobs/scheduling/leader-election.interface.js';
export { currentTick } from './features/jobs/scheduling/scheduled-job.js';
