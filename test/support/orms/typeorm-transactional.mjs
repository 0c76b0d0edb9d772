import { randomUUID } from 'node:crypto';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  runInTransaction,
  runOnTransactionCommit,
} from 'typeorm-transactional';
import { open as openTypeOrm } from './typeorm.mjs';

let isInitialized = false;

/** The mode is the storage driver, of which a process has one. */
export async function open(url, options) {
  if (!isInitialized) initializeTransactionalContext({ storageDriver: options.mode });
  isInitialized = true;
  const orm = await openTypeOrm(url, options);
  // Both replicas are in one process, so each DataSource needs a name.
  const connectionName = randomUUID();
  addTransactionalDataSource({ name: connectionName, dataSource: orm.dataSource });
  const { client } = orm;
  return {
    ...orm,
    // What docs/transactions.md says, with that name.
    host: {
      get tx() {
        return client.manager;
      },
      isTransactionActive: () => client.manager.queryRunner?.isTransactionActive === true,
      withTransaction: (body) => runInTransaction(body, { connectionName }),
    },
    getDb: () => client,
    leave: (callback) => new Promise((resolve) => runOnTransactionCommit(() => resolve(callback()))),
  };
}
