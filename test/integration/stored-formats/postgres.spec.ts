// The stored formats of version 1.0 on PostgreSQL. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { PostgresBackend } from 'nestjs-locked/postgres';
import type { PoolClient } from 'pg';
import { afterTest } from '../../support/backends/store-setup.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { until } from '../../support/time/until.js';
import { testCasFormats } from './cas-formats.js';
import { testFenceFormats } from './fence-formats.js';
import { FUTURE_SEQUENCE, openLocks } from './version-1.js';

let server: PostgresServer;
let connection: PoolClient;
const query = async (sql: string, values: unknown[] = []) => (await connection.query(sql, values)).rows;
const openBackend = (table?: string) =>
  new PostgresBackend({ url: server.url, commandTimeoutMs: 30_000, table, createTable: table !== undefined });
const describeTable = (table: string) =>
  query(
    `SELECT attname, format_type(atttypid, atttypmod), attnotnull, pg_get_expr(adbin, adrelid) AS default_value,
      attnum = ANY (indkey) AS is_in_index, indisprimary FROM pg_attribute JOIN pg_index ON indrelid = attrelid
      LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
      WHERE attrelid = $1::regclass AND attnum > 0 ORDER BY attnum, indisprimary`,
    [table],
  );

beforeAll(async () => {
  server = await startPostgres();
  connection = await server.admin.connect();
  await query('CREATE SEQUENCE nestjs_locked_version AS bigint MAXVALUE 9007199254740991 CACHE 1');
  await query("SELECT setval('nestjs_locked_version', 1700000000000000)");
  await query(`CREATE TABLE nestjs_locked (key bytea PRIMARY KEY, value bytea NOT NULL, version bigint NOT NULL,
    written_at timestamptz NOT NULL DEFAULT clock_timestamp(), expires_at timestamptz)`);
  await query('CREATE INDEX ON nestjs_locked (expires_at)');
});
afterAll(async () => {
  connection?.release();
  await server?.stop();
});

testCasFormats({
  openBackend,
  async read(key) {
    const [row] = await query('SELECT value, version FROM nestjs_locked WHERE key = $1', [Buffer.from(key)]);
    return row && { value: String(row.value), version: BigInt(row.version) };
  },
  async plant(key, value) {
    const sql = "INSERT INTO nestjs_locked VALUES ($1, $2, nextval('nestjs_locked_version')) RETURNING version";
    const [row] = await query(sql, [Buffer.from(key), Buffer.from(value)]);
    return BigInt(row.version);
  },
  async advanceCounter() {
    await query(`SELECT setval('nestjs_locked_version', ${FUTURE_SEQUENCE})`);
    return FUTURE_SEQUENCE;
  },
});

testFenceFormats('postgres', { query, describeTable });

it('creates the table and its sequence', async () => {
  await openLocks(openBackend('created')).run('a', () => undefined);
  expect(await describeTable('created')).toEqual(await describeTable('nestjs_locked'));
  expect(await query("SELECT cache_size FROM pg_sequences WHERE sequencename = 'created_version'")).toEqual([
    { cache_size: '1' },
  ]);
});

it('announces a release on the notification channel, with a hash of the key and the head of its queue in hexadecimal', async () => {
  const listener = await server.admin.connect();
  afterTest(() => listener.release(true));
  const payloads: string[] = [];
  listener.on('notification', ({ payload = '' }) => payload === 'probe' || payloads.push(payload));
  // The hash is that of "public.nestjs_locked".
  await listener.query('LISTEN "nestjs-locked:87b5543196759459313278b725900f02"');

  const locks = openLocks(openBackend());
  const lock = await locks.acquire('abc');
  const waiting = openLocks(openBackend()).run('abc', () => undefined);
  await until('the second caller waits', async () => (await locks.inspect('abc')).waiters.length === 1);
  const [, waiter] = await locks.backend.inspect('abc');
  await lock.release();
  await waiting;
  await until('the notification arrives', () => payloads.length > 0);
  const head = Buffer.from(`\n["${waiter?.id}",`).toString('hex');
  expect(payloads).toEqual([expect.stringMatching(new RegExp(`^ba7816bf8f01cfea ${head}[\\da-f]+$`))]);
});

it('takes the advisory lock of a key before it inserts the key', async () => {
  const other = await server.admin.connect();
  afterTest(() => other.release(true));
  const lockId = `hashtextextended('nestjs-locked "public"."nestjs_locked" 78797a', 0)`;
  await other.query(`SELECT pg_advisory_lock(${lockId})`);
  const running = openLocks(openBackend()).run('xyz', () => undefined);
  const findBlocked = () => query("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted");
  await until('the insertion waits', async () => (await findBlocked()).length > 0);
  await other.query(`SELECT pg_advisory_unlock(${lockId})`);
  await running;
});
