export { MysqlStore, type MysqlStoreOptions } from './store.js';
export { mysqlTableSql } from './table.js';
