// The stored formats of version 1.0 on MySQL and MariaDB. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { type Connection, createConnection, type RowDataPacket } from 'mysql2/promise';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { testCasFormats } from './cas-formats.js';
import { testFenceFormats } from './fence-formats.js';
import { FUTURE_SEQUENCE, openLocks, PATIENT } from './version-1.js';

let server: MariaDbServer;
let connection: Connection;
const query = async (sql: string, values: unknown[] = []) => (await connection.query<RowDataPacket[]>(sql, values))[0];
const openBackend = (table?: string) =>
  new MysqlBackend({ url: server.url, commandTimeoutMs: 30_000, table, createTable: table !== undefined });

async function describeTable(table: string): Promise<string> {
  const [row] = await query(`SHOW CREATE TABLE ${table}`);
  return row?.['Create Table'].replace(table, '');
}

beforeAll(async () => {
  server = await startMariaDb();
  connection = await createConnection(server.url);
  await query(`CREATE TABLE nestjs_locked (lock_key varbinary(1024) NOT NULL PRIMARY KEY, value mediumblob,
    version bigint unsigned NOT NULL,
    written_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6),
    expires_at bigint, KEY expiry (expires_at)) ENGINE=InnoDB`);
});
afterAll(async () => {
  await connection?.end();
  await server?.stop();
});

testCasFormats({
  openBackend,
  async read(key) {
    const [row] = await query('SELECT * FROM nestjs_locked WHERE lock_key = ? AND value IS NOT NULL', [key]);
    return row && { value: String(row['value']), version: BigInt(row['version']) };
  },
  async plant(key, value) {
    await query('INSERT INTO nestjs_locked (lock_key, value, version) VALUES (?, ?, 1700000000000000)', [key, value]);
    return 1_700_000_000_000_000n;
  },
  async advanceCounter() {
    await query(`REPLACE INTO nestjs_locked (lock_key, version) VALUES ('', ${FUTURE_SEQUENCE})`);
    return FUTURE_SEQUENCE;
  },
});

testFenceFormats('mysql', { query, describeTable });

it('stores the expiry in seconds since 1970, and 0 in the row of a deleted key', async () => {
  const readExpiry = async () => (await query("SELECT expires_at FROM nestjs_locked WHERE lock_key = 'expiry'"))[0];
  const start = Date.now() / 1_000;
  const lock = await openLocks(openBackend()).acquire('expiry', PATIENT);
  const expiresAt = (await readExpiry())?.['expires_at'];
  expect(expiresAt).toBeGreaterThanOrEqual(start + 2 * 600 + 300);
  expect(expiresAt).toBeLessThan(start + 3_600);
  await lock.release();
  // On a slow machine, a sweep may already have removed the row.
  expect([{ expires_at: 0 }, undefined]).toContainEqual(await readExpiry());
});

it('creates the table', async () => {
  await openLocks(openBackend('created')).run('a', () => undefined);
  expect(await describeTable('created')).toEqual(await describeTable('nestjs_locked'));
});
