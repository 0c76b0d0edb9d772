import { LockManager } from 'nestjs-locked';
import type { DataSource, EntityManager } from 'typeorm';
import { type Open, WAIT_TIMEOUT_MS } from './contender.js';
import { createBackend } from './create-backend.js';

export const ACCOUNTS = 10_000;

let lastAccount = 0;

/** Transactions of TypeORM on PostgreSQL. Instead of the caller's body, each reads and updates the next account. */
export const transactions = {
  async fence(url) {
    const { fence } = await import('nestjs-locked/transactions');
    const dataSource = await connect(url);
    const locks = new LockManager({ backend: await createBackend(url), waitMs: WAIT_TIMEOUT_MS });
    return (key) =>
      locks.run(key, () =>
        dataSource.transaction(async (manager) => {
          await fence(manager);
          await deposit(manager);
        }),
      );
  },
  async advisory(url) {
    const dataSource = await connect(url);
    return (key) =>
      dataSource.transaction(async (manager) => {
        await manager.query('SELECT pg_advisory_xact_lock(hashtext($1))', [key]);
        await deposit(manager);
      });
  },
} satisfies Record<string, Open>;

async function connect(url: string): Promise<DataSource> {
  const typeorm = await import('typeorm');
  return new typeorm.DataSource({ type: 'postgres', url }).initialize();
}

async function deposit(manager: EntityManager): Promise<void> {
  const id = (lastAccount = (lastAccount % ACCOUNTS) + 1);
  const [{ balance }] = await manager.query<[{ balance: number }]>('SELECT balance FROM accounts WHERE id = $1', [id]);
  await manager.query('UPDATE accounts SET balance = $1 WHERE id = $2', [balance + 1, id]);
}
