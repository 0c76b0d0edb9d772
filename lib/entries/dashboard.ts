export { basicAuth, type BasicAuthOptions } from '../features/dashboard/guards/basic-auth.guard.js';
export { LockDashboardModule } from '../features/dashboard/lock-dashboard.module.js';
export type { LockDashboardExtras, LockDashboardOptions } from '../features/dashboard/lock-dashboard.options.js';
