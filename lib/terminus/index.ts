export { LockHealthIndicator, type LockPing } from './health-indicator.js';
