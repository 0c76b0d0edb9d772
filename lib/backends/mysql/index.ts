export { MysqlBackend } from './mysql.backend.js';
export type { MysqlBackendOptions } from './mysql.store.js';
export { mysqlTableSql } from './mysql.schema.js';
