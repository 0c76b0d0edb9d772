export { MysqlBackend } from './mysql.backend.js';
export type { MysqlBackendOptions, MysqlConnectionOptions } from './mysql.options.js';
export { mysqlTableSql } from './mysql.schema.js';
