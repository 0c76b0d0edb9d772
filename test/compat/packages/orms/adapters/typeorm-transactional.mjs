import { randomUUID } from 'node:crypto';
import { addTransactionalDataSource, initializeTransactionalContext, runInTransaction } from 'typeorm-transactional';
import { open as openTypeOrm } from './typeorm.mjs';

initializeTransactionalContext();

export const modes = ['direct'];

export async function open(url) {
  const orm = await openTypeOrm(url);
  // Both replicas are in one process, so each DataSource needs a name.
  const name = randomUUID();
  addTransactionalDataSource({ name, dataSource: orm.client });
  const transaction = (body) => runInTransaction(body, { connectionName: name });
  return {
    ...orm,
    adapt: (options) => orm.adapt({ runInTransaction: transaction, ...options }),
    // The repositories of the DataSource follow the transaction.
    current: () => orm.client,
    transaction,
  };
}
