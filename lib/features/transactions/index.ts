export { fence } from './fence.js';
export type {
  FenceableTransaction,
  MongoFenceOptions,
  SqlDialect,
  SqlFenceOptions,
  SqlTransaction,
} from './fence.types.js';
export { fenceTableSql } from './statements.js';
