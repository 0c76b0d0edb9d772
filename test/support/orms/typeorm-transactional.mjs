import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  runInTransaction,
  runOnTransactionCommit,
} from 'typeorm-transactional';
import { assertJoins, assertRefused } from './helpers.mjs';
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
    adapt: (adapterOptions) => orm.adapt({ runInTransaction, ...adapterOptions }),
    transaction: (body) => runInTransaction(body, { connectionName }),
    innerTransaction: (body, level) =>
      level ? client.manager.transaction(level, body) : client.manager.transaction(body),
    propagate: (propagation, body) => runInTransaction(body, { connectionName, propagation }),
  };
}

export const CASES = {
  async 'each new transaction of typeorm-transactional is refused'(context) {
    const { a } = context;
    for (const propagation of ['REQUIRES_NEW', 'NESTED'])
      await assertRefused(context, () => a.orm.propagate(propagation, assert.fail), /REQUIRES_NEW/);
    await assertRefused(context, () => a.db.transaction(assert.fail), /REQUIRES_NEW/);
  },

  async 'exception: the propagation NOT_SUPPORTED joins'(context) {
    const { a, id } = context;
    await assertJoins(context, () => a.orm.propagate('NOT_SUPPORTED', () => a.add(id)));
  },

  async 'runOnTransactionCommit follows the real commit, and may open a transaction'({ a, b, key, id }) {
    let balance;
    await a.run(key, async () => {
      balance = new Promise((resolve) =>
        runOnTransactionCommit(() => resolve(a.addInTransaction(id, 1).then(() => b.readCommitted(id)))),
      );
      await a.add(id);
    });
    assert.equal(await balance, 2);
  },
};
