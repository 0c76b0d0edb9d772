import { eq, sql } from 'drizzle-orm';
import { int, mysqlTable } from 'drizzle-orm/mysql-core';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { DROP_FENCES, isMySql, POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

/** In the mode "postgres-js", that driver replaces `pg`. */
export async function open(url, { mode }) {
  const driver = isMySql(url) ? 'mysql2' : mode === 'postgres-js' ? mode : 'node-postgres';
  const exported = await import(`drizzle-orm/${driver}`);
  const wallets = isMySql(url)
    ? mysqlTable('wallet', { id: int(), balance: int() })
    : pgTable('wallet', { id: integer(), balance: integer() });
  const connection = {
    mysql2: { uri: url, connectionLimit: POOL_SIZE },
    'node-postgres': { connectionString: url, max: POOL_SIZE },
    'postgres-js': { url, max: POOL_SIZE, onnotice: () => undefined },
  }[driver];
  const client = toInjected(exported.drizzle({ connection, schema: { wallets }, mode: 'default' }));
  const add = (db, id, amount) =>
    db
      .update(wallets)
      .set({ balance: sql`balance + ${amount}` })
      .where(eq(wallets.id, id));
  return {
    client,
    exported,
    async clsAdapter(drizzleInstanceToken) {
      const { TransactionalAdapterDrizzleOrm } = await import('@nestjs-cls/transactional-adapter-drizzle-orm');
      // With postgres.js, Drizzle fails on the empty options that this adapter would otherwise pass.
      const defaultTxOptions = driver === 'postgres-js' ? { accessMode: 'read write' } : {};
      return new TransactionalAdapterDrizzleOrm({ drizzleInstanceToken, defaultTxOptions });
    },
    transaction: (body) => client.transaction(body),
    read: async (db, id) => (await db.select().from(wallets).where(eq(wallets.id, id)))[0].balance,
    write: (db, id, balance) => db.update(wallets).set({ balance }).where(eq(wallets.id, id)),
    add,
    sql: (db, text) => db.execute(text).then((result) => (isMySql(url) ? result[0] : (result.rows ?? result))),
    dropFences: () => client.execute(DROP_FENCES),
    close: () => client.$client.end(),
  };
}
