export { LockTelemetryModule } from '../features/integrations/opentelemetry/lock-telemetry.module.js';
export type { LockTelemetryOptions } from '../features/integrations/opentelemetry/observe-locks.js';
