export { PostgresStore, type PostgresStoreOptions } from './store.js';
export { postgresTableSql } from './table.js';
