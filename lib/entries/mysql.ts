export { MysqlBackend } from '../backends/mysql/mysql.backend.js';
export type { MysqlBackendOptions, MysqlConnectionOptions } from '../backends/mysql/mysql.options.js';
export { mysqlTableSql } from '../backends/mysql/mysql.schema.js';
