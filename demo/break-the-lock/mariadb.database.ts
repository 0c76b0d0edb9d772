import { AsyncLocalStorage } from 'node:async_hooks';
import { createPool, type Pool, type PoolConnection, type RowDataPacket } from 'mysql2/promise';
import { type Database } from './database.js';

export class MariaDatabase implements Database {
  readonly name = 'MariaDB';
  readonly dialect = 'mysql';
  readonly isolationLevels = ['READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'];
  private readonly pool: Pool;
  /** Without a connection once the transaction has ended, because code that it did not await may still run. */
  private readonly current = new AsyncLocalStorage<{ connection: PoolConnection | undefined }>();

  constructor(url: string) {
    this.pool = createPool({ uri: url, connectionLimit: 20 });
  }

  async transaction<T>(isolationLevel: string, body: () => Promise<T>): Promise<T> {
    const connection = await this.pool.getConnection();
    const transaction: { connection: PoolConnection | undefined } = { connection };
    try {
      await connection.query(`SET TRANSACTION ISOLATION LEVEL ${isolationLevel}`);
      await connection.beginTransaction();
      const result = await this.current.run(transaction, body);
      await connection.commit();
      return result;
    } catch (error) {
      await connection.rollback();
      throw error;
    } finally {
      transaction.connection = undefined;
      connection.release();
    }
  }

  async query(sql: string, values: readonly unknown[] = []): Promise<readonly Record<string, unknown>[]> {
    const [rows] = await (this.current.getStore()?.connection ?? this.pool).query<RowDataPacket[]>(sql, [...values]);
    return rows;
  }

  isActive(): boolean {
    return this.current.getStore()?.connection !== undefined;
  }

  async close(): Promise<void> {
    await this.pool.end();
  }
}
