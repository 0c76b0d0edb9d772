import assert from 'node:assert/strict';
import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely';
import { createPool } from 'mysql2';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fromKysely, withoutTransaction } from 'nestjs-locked/transactions';
import { Pool } from 'pg';
import { createClsAdapter } from './cls.mjs';
import {
  addSql,
  assertJoins,
  assertRefused,
  DROP_FENCES,
  INVALID_STATEMENT,
  isMySql,
  POOL_SIZE,
  runManually,
} from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const pool = isMySql(url)
    ? createPool({ uri: url, connectionLimit: POOL_SIZE })
    : new Pool({ connectionString: url, max: POOL_SIZE });
  class Database extends Kysely {}
  const base = toInjected(new Database({ dialect: new (isMySql(url) ? MysqlDialect : PostgresDialect)({ pool }) }));
  const client = schema === undefined ? base : base.withSchema(schema);
  // Each setting returns a new builder.
  const transaction = (body, level) =>
    (level ? client.transaction().setIsolationLevel(level.toLowerCase()) : client.transaction())
      .setAccessMode('read write')
      .execute(body);
  return {
    client,
    // A service derives this instance before the adapter exists.
    derived: base.withSchema(isMySql(url) ? new URL(url).pathname.slice(1) : 'public'),
    adapt: (options) => fromKysely(client, { createTable: true, poolSize: POOL_SIZE, ...options }),
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (db, id) => (await db.selectFrom('wallet').selectAll().where('id', '=', id).execute())[0].balance,
    write: (db, id, balance) => db.updateTable('wallet').set({ balance }).where('id', '=', id).execute(),
    add: (db, id, amount) =>
      db
        .updateTable('wallet')
        .set({ balance: sql`balance + ${amount}` })
        .where('id', '=', id)
        .execute(),
    fail: (db) => sql.raw(INVALID_STATEMENT).execute(db),
    sql: async (db, text) => (await sql.raw(text).execute(db)).rows,
    addWithDriver: (id, amount) => (isMySql(url) ? pool.promise() : pool).query(addSql(id, amount)),
    removeHook() {
      const execute = async ({ sql: text, parameters }) => {
        const result = await (isMySql(url) ? pool.promise() : pool).query(text, parameters);
        return { rows: result.rows ?? result[0] };
      };
      client.withoutPlugins = () => ({ executeQuery: execute });
    },
    async manualTransaction(body) {
      const trx = await client.startTransaction().execute();
      const end = { commit: () => trx.commit().execute(), rollback: () => trx.rollback().execute() };
      return runManually(end, () => body(trx));
    },
    tellsSchema: true,
    dropFences: () => sql.raw(DROP_FENCES).execute(client),
    close: () => client.destroy(),
  };
}

export const CASES = {
  async 'a query in withoutTransaction needs the option poolSize'({ a, key, id }) {
    const locks = a.manage(new MemoryBackend(), { poolSize: undefined });
    const call = locks.run(key, { transaction: true }, () => withoutTransaction(() => a.add(id)));
    await assert.rejects(call, /Set the option poolSize/);
  },

  async 'an instance of withSchema() joins, and its transactions keep the schema'(context) {
    const { a, key, id } = context;
    const { derived } = a.orm;
    const work = async () => {
      await a.orm.add(derived, id, 1);
      await derived.transaction().execute(async (tx) => {
        assert.match(tx.selectFrom('wallet').selectAll().compile().sql, /\..wallet/);
        await a.orm.add(tx, id, 1);
      });
    };
    await assertJoins(context, work, 2);
    const inside = derived.transaction().execute(() => a.locks.run(key, assert.fail));
    await assert.rejects(inside, /requested inside an open transaction/);
  },

  async 'manual transactions, connections and streams are refused'(context) {
    const { db } = context.a;
    const uses = [
      () => db.startTransaction().execute(),
      () => db.connection().execute(assert.fail),
      () => db.selectFrom('wallet').selectAll().stream().next(),
    ];
    for (const use of uses) await assertRefused(context, use, /cannot hand out its connection/);
  },

  async 'a transaction from before the lock is refused'(context) {
    const { a, id } = context;
    const earlier = await a.db.startTransaction().execute();
    await assertRefused(context, () => a.orm.add(earlier, id, 1), /another transaction or connection/);
    await earlier.rollback().execute();
  },
};
