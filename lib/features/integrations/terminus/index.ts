export { LockHealthIndicator, type LockPingCheckSettings } from './lock.health.js';
