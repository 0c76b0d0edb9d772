export { LockHealthIndicator, type LockPingCheckOptions } from '../features/integrations/terminus/lock.health.js';
