import { eq, sql } from 'drizzle-orm';
import { int, mysqlTable } from 'drizzle-orm/mysql-core';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { fromDrizzle } from 'nestjs-locked/transactions';
import { addSql, assertJoins, DROP_FENCES, INVALID_STATEMENT, isMySql, POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

/** In the mode "postgres-js", that driver replaces `pg`. */
export async function open(url, { mode }) {
  const driver = isMySql(url) ? 'mysql2' : mode === 'postgres-js' ? mode : 'node-postgres';
  const { drizzle } = await import(`drizzle-orm/${driver}`);
  const wallets = isMySql(url)
    ? mysqlTable('wallet', { id: int(), balance: int() })
    : pgTable('wallet', { id: integer(), balance: integer() });
  const connection = {
    mysql2: { uri: url, connectionLimit: POOL_SIZE },
    'node-postgres': { connectionString: url, max: POOL_SIZE },
    'postgres-js': { url, max: POOL_SIZE, onnotice: () => undefined },
  }[driver];
  const client = toInjected(drizzle({ connection, schema: { wallets }, mode: 'default' }));
  const add = (db, id, amount) =>
    db
      .update(wallets)
      .set({ balance: sql`balance + ${amount}` })
      .where(eq(wallets.id, id));
  const pool = client.session.client;
  return {
    client,
    adapt: (options) => fromDrizzle(client, { createTable: true, ...options }),
    async clsAdapter(drizzleInstanceToken) {
      const { TransactionalAdapterDrizzleOrm } = await import('@nestjs-cls/transactional-adapter-drizzle-orm');
      return new TransactionalAdapterDrizzleOrm({ drizzleInstanceToken });
    },
    hasSchema: false,
    transaction: (body, level) => client.transaction(body, level && { isolationLevel: level.toLowerCase() }),
    read: async (db, id) => (await db.select().from(wallets).where(eq(wallets.id, id)))[0].balance,
    write: (db, id, balance) => db.update(wallets).set({ balance }).where(eq(wallets.id, id)),
    add,
    fail: (db) => db.execute(INVALID_STATEMENT),
    sql: (db, text) => db.execute(text).then((result) => (isMySql(url) ? result[0] : (result.rows ?? result))),
    relative: drizzle({ client: client.$client }),
    // A service prepares this query before the adapter exists.
    preparedAdd: add(client, sql.placeholder('id'), 1).prepare('add'),
    addWithDriver: async (id, amount) => (pool.query ?? pool.unsafe).call(pool, addSql(id, amount)),
    removeHook() {
      // The hook sees each query, but the query does not use the connection that the hook gives it.
      const { prepareQuery } = client.session;
      client.session.prepareQuery = (...args) => {
        const create = () => prepareQuery.apply(client.session, args);
        const { execute } = create();
        const query = create();
        query.execute = function (...values) {
          return execute.apply(this === query ? this : create(), values);
        };
        return query;
      };
    },
    dropFences: () => client.execute(DROP_FENCES),
    close: () => client.$client.end(),
  };
}

export const CASES = {
  async 'the transaction of another database on the same pool joins'(context) {
    const { a, id } = context;
    await assertJoins(context, () => a.add(id).then(() => a.orm.relative.transaction((tx) => a.orm.add(tx, id, 1))), 2);
  },

  async 'prepared and relational queries join'(context) {
    const { a, id } = context;
    const work = async () => {
      await a.orm.preparedAdd.execute({ id });
      const { balance } = await a.db.query.wallets.findFirst({ where: (wallets) => eq(wallets.id, id) });
      await a.write(id, balance + 1);
    };
    await assertJoins(context, work, 2);
  },
};
