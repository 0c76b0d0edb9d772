import { TransactionalAdapterDrizzleOrm } from '@nestjs-cls/transactional-adapter-drizzle-orm';
import { eq } from 'drizzle-orm';
import { int, mysqlTable } from 'drizzle-orm/mysql-core';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { fromDrizzle } from 'nestjs-locked/transactions';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct', 'host'];

export async function open(url) {
  const { drizzle } = await import(isMySql(url) ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres');
  const wallets = isMySql(url)
    ? mysqlTable('wallet', { id: int(), balance: int() })
    : pgTable('wallet', { id: integer(), balance: integer() });
  const client = drizzle(url);
  return {
    client,
    adapt: (options) => fromDrizzle(client, { createTable: true, ...options }),
    clsAdapter: (drizzleInstanceToken) => new TransactionalAdapterDrizzleOrm({ drizzleInstanceToken }),
    transaction: (body) => client.transaction(body),
    read: async (tx, id) => (await tx.select().from(wallets).where(eq(wallets.id, id)))[0].balance,
    write: (tx, id, balance) => tx.update(wallets).set({ balance }).where(eq(wallets.id, id)),
    fail: (tx) => tx.execute(INVALID_STATEMENT),
    dropFences: () => client.execute(DROP_FENCES),
    close: () => client.$client.end(),
  };
}
