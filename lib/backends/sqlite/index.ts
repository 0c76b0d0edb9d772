export { SqliteBackend } from './sqlite.backend.js';
export type { SqliteBackendOptions } from './sqlite.store.js';
