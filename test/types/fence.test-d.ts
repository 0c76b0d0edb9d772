// `npm run typecheck` compiles this file, which is never run. test/compat/orms/types has the other ORMs.
import { type MySql2Database } from 'drizzle-orm/mysql2';
import { type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { type MongoClient } from 'mongodb';
import { type Connection as CallbackConnection } from 'mysql2';
import { type Connection } from 'mysql2/promise';
import { type Lock } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { type Pool, type PoolClient } from 'pg';
import { type EntityManager } from 'typeorm';

/** The query method of each client takes the statement and its values as they are. */
export async function fenceWith(
  lock: Lock,
  clients: { readonly pg: PoolClient; readonly mysql2: Connection; readonly typeorm: EntityManager },
): Promise<void> {
  const { pg, mysql2, typeorm } = clients;
  await fence({ dialect: 'postgres', query: (sql, values) => pg.query(sql, values) });
  await fence({ dialect: 'mysql', query: (sql, values) => mysql2.query(sql, values) }, { lock });
  await fence({ dialect: 'postgres', query: (sql, values) => typeorm.query(sql, values) });
  // @ts-expect-error: the dialect is required
  await fence({ query: async () => [] });
  // @ts-expect-error: the dialect of MariaDB is 'mysql'
  await fence({ dialect: 'mariadb', query: async () => [] });
  // @ts-expect-error: the lock is an option
  await fence(lock, async () => []);
}

export async function fenceTransactions(
  lock: Lock,
  clients: {
    readonly pg: Pool;
    readonly mysql2: Connection | CallbackConnection;
    readonly drizzle: NodePgDatabase;
    readonly drizzleOnMySql: MySql2Database;
    readonly mongodb: MongoClient;
    readonly untyped: ReturnType<typeof JSON.parse>;
  },
): Promise<void> {
  const { pg, mysql2, drizzle, drizzleOnMySql, mongodb, untyped } = clients;
  await fence(await pg.connect());
  await fence(mysql2, { lock, table: 'fences' });
  await drizzle.transaction((tx) => fence(tx));
  await drizzleOnMySql.transaction((tx) => fence(tx));
  await fence(mongodb.startSession(), { database: mongodb.db(), collection: 'fences' });
  await fence(untyped);
  // @ts-expect-error: a pool is no transaction
  await fence(pg);
  // @ts-expect-error: a client has many databases
  await fence(mongodb.startSession(), { database: mongodb });
  // @ts-expect-error: only a session has a database
  await fence(mysql2, { database: mongodb.db() });
  // @ts-expect-error: a lock is no transaction
  await fence(lock);
}
