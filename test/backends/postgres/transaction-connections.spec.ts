import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { type LockService, LockManager } from 'nestjs-locked';
import { fenceTableSql } from 'nestjs-locked/transactions';
import type { Pool } from 'pg';
import { DatabaseService } from '../../../docs/snippets/transactions/database.service.js';
import { WalletsService } from '../../../docs/snippets/transactions/wallets.service.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';

describe('a fenced transaction on PostgreSQL', () => {
  const locks = new LockManager({ backend: new MemoryBackend() }) as unknown as LockService;
  let postgres: PostgresServer;
  let pool: Pool;
  let wallets: WalletsService;
  beforeAll(async () => {
    postgres = await startPostgres();
    const database = new DatabaseService(new ConfigService({ DATABASE_URL: postgres.url }));
    pool = database.pool;
    wallets = new WalletsService(locks, database);
    const tables = [fenceTableSql('postgres'), 'CREATE TABLE wallet (id int PRIMARY KEY, balance int NOT NULL)'];
    for (const sql of [...tables, 'INSERT INTO wallet VALUES (1, 0)']) await postgres.admin.query(sql);
  });
  afterAll(async () => {
    await pool?.end();
    await postgres?.stop();
  });

  it('that calls fence itself, as documented, fails alone if the server ends its connection', async () => {
    await wallets.deposit(1, 5);
    const reported = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
    await postgres.admin.query(`
      CREATE FUNCTION end_connection() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NEW; END';
      CREATE TRIGGER ends_connection BEFORE UPDATE ON wallet FOR EACH ROW EXECUTE FUNCTION end_connection()`);
    await expect(wallets.deposit(1, 5)).rejects.toThrow();
    await postgres.admin.query('DROP TRIGGER ends_connection ON wallet');
    await wallets.deposit(1, 5);
    expect((await postgres.admin.query('SELECT balance FROM wallet')).rows).toEqual([{ balance: 10 }]);
    // The connection is reset instead of closed if the server has not read all that the client has sent.
    expect(reported).toHaveBeenCalledWith(expect.stringMatching(/Connection terminated unexpectedly|ECONNRESET/));
  });
});
