export { PostgresStore, type PostgresStoreOptions } from './postgres.store.js';
export { postgresTableSql } from './postgres.schema.js';
