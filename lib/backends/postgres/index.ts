export { PostgresBackend } from './postgres.backend.js';
export type { PostgresBackendOptions } from './postgres.store.js';
export { postgresTableSql } from './postgres.schema.js';
