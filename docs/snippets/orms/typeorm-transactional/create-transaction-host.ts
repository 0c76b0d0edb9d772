import type { TransactionHostLike } from 'nestjs-locked/transactions';
import type { DataSource } from 'typeorm';
import { runInTransaction } from 'typeorm-transactional';

export const createTransactionHost = (dataSource: DataSource): TransactionHostLike => ({
  get tx() {
    return dataSource.manager;
  },
  isTransactionActive: () => dataSource.manager.queryRunner?.isTransactionActive === true,
  withTransaction: (options, body) => runInTransaction(body, options),
});
