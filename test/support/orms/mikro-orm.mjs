import { randomUUID } from 'node:crypto';
import * as core from '@mikro-orm/core';
import { DROP_FENCES, isMySql, POOL_SIZE, runManually } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const { MikroORM } = await import(isMySql(url) ? '@mikro-orm/mariadb' : '@mikro-orm/postgresql');
  const properties = { id: { type: 'number', primary: true }, balance: { type: 'number' } };
  const Wallet = new core.EntitySchema({ name: 'Wallet', properties });
  // Reads outside a transaction use the connections of the replica.
  const options = {
    entities: [Wallet],
    clientUrl: url,
    // Both replicas are in one process, so each ORM needs a name.
    contextName: randomUUID(),
    schema,
    pool: { min: 0, max: POOL_SIZE },
    replicas: [{ clientUrl: url }],
  };
  const orm = await MikroORM.init(options);
  const client = toInjected(orm.em);
  return {
    client,
    exported: core,
    // What docs/transactions.md says.
    host: {
      tx: client,
      isTransactionActive: () => client.isInTransaction(),
      withTransaction: (body) => client.transactional(body, { clear: true }),
    },
    leave: (callback) => core.TransactionContext.create(client.fork(), callback),
    keepsEndedTransaction: true,
    transaction: (body) => client.transactional(body, { clear: true }),
    read: async (em, id) => (await em.findOneOrFail(Wallet, id)).balance,
    async write(em, id, balance) {
      (await em.findOneOrFail(Wallet, id)).balance = balance;
    },
    add: (em, id, amount) => em.nativeUpdate(Wallet, id, { balance: core.raw(`balance + ${amount}`) }),
    sql: (em, text) => em.execute(text),
    // Each request has an identity map of its own, which must not write old values back afterwards.
    inRequest: (handle) => core.RequestContext.create(client, () => handle().finally(() => client.flush())),
    async manualTransaction(body) {
      const em = client.fork();
      await em.begin();
      return runManually(em, () => body(em));
    },
    tellsSchema: true,
    dropFences: () => client.getConnection().execute(DROP_FENCES),
    close: () => orm.close(),
  };
}
