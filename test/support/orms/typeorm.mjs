import * as typeorm from 'typeorm';
import { DROP_FENCES, isMySql, POOL_SIZE, runManually } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

const { DataSource, EntitySchema } = typeorm;

export async function open(url, { schema }) {
  const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
  const entities = [new EntitySchema({ name: 'wallet', columns })];
  const type = isMySql(url) ? 'mariadb' : 'postgres';
  const dataSource = await new DataSource({
    type,
    url,
    entities,
    schema,
    poolSize: POOL_SIZE,
  }).initialize();
  const client = toInjected(dataSource);
  return {
    client,
    dataSource,
    exported: typeorm,
    async clsAdapter(dataSourceToken) {
      const { TransactionalAdapterTypeOrm } = await import('@nestjs-cls/transactional-adapter-typeorm');
      return new TransactionalAdapterTypeOrm({ dataSourceToken });
    },
    transaction: (body) => client.transaction(body),
    read: async (db, id) => (await db.getRepository('wallet').findOneByOrFail({ id })).balance,
    write: (db, id, balance) => db.getRepository('wallet').save({ id, balance }),
    add: (db, id, amount) => db.getRepository('wallet').increment({ id }, 'balance', amount),
    sql: (db, text) => db.query(text),
    async manualTransaction(body) {
      const runner = client.createQueryRunner();
      await runner.startTransaction();
      const end = { commit: () => runner.commitTransaction(), rollback: () => runner.rollbackTransaction() };
      return runManually(end, () => body(runner)).finally(() => runner.release());
    },
    listNonTransactions: async () => [
      client,
      client.manager,
      client.createQueryRunner(),
      await client.transaction(async (manager) => manager),
    ],
    tellsSchema: true,
    tellsEnd: true,
    dropFences: () => client.query(DROP_FENCES),
    close: () => client.destroy(),
  };
}
