export { LockTelemetryModule } from './lock-telemetry.module.js';
export type { LockTelemetryOptions } from './observe-locks.js';
