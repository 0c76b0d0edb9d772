export { MysqlStore, type MysqlStoreOptions } from './mysql.store.js';
export { mysqlTableSql } from './mysql.schema.js';
