export { fence } from './fence.js';
export type { FenceableTransaction, MongoFenceOptions, SqlFenceOptions } from './fence.types.js';
export type { FenceOptions, FenceQuery } from './sql-fence.js';
export { fenceTableSql, type SqlDialect } from './fence.sql.js';
export { FencedTransactions, type FencedTransactionsOptions } from './fenced-transactions.js';
export { fromTransactionHost } from './from-transaction-host.js';
export type { TransactionHostLike } from './transaction-host.interface.js';
export type { MongoTransactionOptions } from './mongo-transaction-runner.js';
export type { SqlTransactionOptions } from './sql-transaction-runner.js';
