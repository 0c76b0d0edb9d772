import { type LockService } from 'nestjs-locked';
// #region fence
import { fence } from 'nestjs-locked/transactions';
import { Pool } from 'pg';

export function openPool(connectionString: string): Pool {
  const pool = new Pool({ connectionString });
  // Without these listeners, the process ends if PostgreSQL ends a connection, for example at a time limit.
  const report = (error: Error): void => console.error(error.message);
  return pool.on('error', report).on('connect', (client) => client.on('error', report));
}

export async function deposit(locks: LockService, pool: Pool, id: number, amount: number): Promise<void> {
  await locks.run(`wallet:${id}`, async (lock) => {
    const client = await pool.connect();
    try {
      await client.query('BEGIN');
      await fence(lock, (sql, values) => client.query(sql, values)); // the first statement
      await client.query('UPDATE wallet SET balance = balance + $2 WHERE id = $1', [id, amount]);
      await client.query('COMMIT');
    } catch (error) {
      await client.query('ROLLBACK');
      throw error;
    } finally {
      client.release();
    }
  });
}
// #endregion
