import { AsyncLocalStorage } from 'node:async_hooks';
import { Pool, type PoolClient } from 'pg';
import { type Database } from './database.js';

export class PostgresDatabase implements Database {
  readonly name = 'PostgreSQL';
  readonly dialect = 'postgres';
  readonly isolationLevels = ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'];
  private readonly pool: Pool;
  /** Without a client once the transaction has ended, because code that it did not await may still run. */
  private readonly current = new AsyncLocalStorage<{ client: PoolClient | undefined }>();

  constructor(url: string) {
    this.pool = new Pool({ connectionString: url, max: 20 });
    // The server may end connections. The next query opens another one.
    this.pool.on('error', () => undefined).on('connect', (client) => client.on('error', () => undefined));
  }

  async transaction<T>(isolationLevel: string, body: () => Promise<T>): Promise<T> {
    const client = await this.pool.connect();
    const transaction: { client: PoolClient | undefined } = { client };
    try {
      await client.query(`BEGIN ISOLATION LEVEL ${isolationLevel}`);
      const result = await this.current.run(transaction, body);
      await client.query('COMMIT');
      return result;
    } catch (error) {
      await client.query('ROLLBACK');
      throw error;
    } finally {
      transaction.client = undefined;
      client.release();
    }
  }

  async query(sql: string, values: readonly unknown[] = []): Promise<readonly Record<string, unknown>[]> {
    const { rows } = await (this.current.getStore()?.client ?? this.pool).query<Record<string, unknown>>(sql, [
      ...values,
    ]);
    return rows;
  }

  isActive(): boolean {
    return this.current.getStore()?.client !== undefined;
  }

  async close(): Promise<void> {
    await this.pool.end();
  }
}
