export { SqliteBackend } from '../backends/sqlite/sqlite.backend.js';
export type { SqliteBackendOptions } from '../backends/sqlite/sqlite.store.js';
