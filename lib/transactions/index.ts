export { fence, type FenceOptions, type Query } from './fence.js';
export { fenceTableSql, type SqlDialect } from './fence.sql.js';
export { FencedTransactions, type FencedTransactionsOptions } from './fenced-transactions.js';
