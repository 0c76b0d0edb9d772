export { LockTelemetryModule } from './module.js';
export { type LockTelemetryOptions, observeLocks } from './observe-locks.js';
