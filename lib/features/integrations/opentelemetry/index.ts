export { LockTelemetryModule } from './lock-telemetry.module.js';
export { type LockTelemetryOptions, observeLocks } from './observe-locks.js';
