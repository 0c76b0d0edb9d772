import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { expectNoRace } from '../../../docs/snippets/guide/expect-no-race.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { until } from '../../support/time/until.js';

it('the test of docs/testing.md finds a lock that ends before the commit', async () => {
  const postgres = await startPostgres();
  const { admin } = postgres;
  const locks = new LockService({ backend: new TestingBackend() });
  try {
    await admin.query('CREATE TABLE wallet (balance int); INSERT INTO wallet VALUES (0)');

    /** How many transactions have begun, and have not yet read the balance. */
    let unread = 0;
    const inTransaction = async (body: (query: typeof admin.query) => Promise<void>): Promise<void> => {
      unread += 1;
      const client = await admin.connect();
      try {
        await client.query('BEGIN');
        await body(client.query.bind(client));
        // The commit is slow, so that chance does not decide whether the race occurs.
        await until('all open transactions have read the balance', () => unread === 0);
        await client.query('COMMIT');
      } finally {
        client.release();
      }
    };
    const deposit = async (query: typeof admin.query): Promise<void> => {
      const { rows } = await query<{ balance: number }>('SELECT balance FROM wallet');
      unread -= 1;
      await query('UPDATE wallet SET balance = $1', [rows[0]!.balance + 5]);
    };
    const compare = (call: () => Promise<void>): Promise<void> =>
      expectNoRace({
        reset: () => admin.query('UPDATE wallet SET balance = 0'),
        calls: [call, call],
        read: async () => (await admin.query('SELECT balance FROM wallet')).rows,
      });

    await compare(() => locks.run('wallet', () => inTransaction(deposit)));
    const early = compare(() => inTransaction((query) => locks.run('wallet', () => deposit(query))));
    await expect(early).rejects.toThrow('toContainEqual');
  } finally {
    await locks.close();
    await postgres.stop();
  }
});
