export { fence } from '../features/transactions/fence.js';
export type {
  FenceableTransaction,
  MongoFenceOptions,
  SqlDialect,
  SqlFenceOptions,
  SqlTransaction,
} from '../features/transactions/fence.types.js';
export { fenceTableSql } from '../features/transactions/statements.js';
