export { basicAuth, type BasicAuthOptions } from './guards/basic-auth.guard.js';
export { LockDashboardModule } from './lock-dashboard.module.js';
export type { LockDashboardExtras, LockDashboardOptions } from './lock-dashboard.options.js';
