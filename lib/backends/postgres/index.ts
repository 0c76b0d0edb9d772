export { PostgresBackend } from './postgres.backend.js';
export type { PostgresBackendOptions } from './postgres.options.js';
export { postgresTableSql } from './postgres.schema.js';
