import { expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';
import { runFenced } from '../../support/applications/run-fenced.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';

it.concurrent.each([
  { start: startPostgres, limit: "ALTER ROLE postgres SET idle_in_transaction_session_timeout = '2s'" },
  { start: startMariaDb, limit: 'SET GLOBAL idle_transaction_timeout = 2' },
  // For MySQL, which has no other limit.
  { start: startMariaDb, limit: 'SET GLOBAL wait_timeout = 2' },
])('$limit lets the next holder continue if a transaction falls silent', async ({ start, limit }) => {
  const server = await start();
  const settings = openDatabase(server.url);
  await settings.query(fenceTableSql(settings.dialect));
  await settings.query(limit);
  await settings.close();
  const database = openDatabase(server.url);
  try {
    // Grants the lock to the next caller, as if the lease of the silent one were over.
    const backend = new BrokenBackend();
    const call = (body: () => unknown): Promise<unknown> =>
      new LockManager({ backend }).run('order', () => runFenced(database, {}, body));
    let begun: () => void;
    const hasBegun = new Promise<void>((resolve) => (begun = resolve));
    let wake: () => void;
    const awake = new Promise<void>((resolve) => (wake = resolve));
    const silent = call(async () => {
      begun();
      await awake;
      await database.query('SELECT 1');
    });
    await hasBegun;
    expect(await call(() => 'next')).toBe('next');
    wake!();
    await expect(silent).rejects.toThrow();
  } finally {
    await database.close();
    await server.stop();
  }
});
