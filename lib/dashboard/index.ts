export { basicAuth, type BasicAuthOptions } from './basic-auth.js';
export { LockDashboardModule } from './module.js';
export type { LockDashboardExtras, LockDashboardOptions } from './options.js';
