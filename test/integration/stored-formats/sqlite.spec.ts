// The stored formats of version 1.0 in SQLite. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { SqliteBackend } from 'nestjs-locked/sqlite';
import { loadSqlite, type SqliteDatabase } from '../../../lib/backends/sqlite/sqlite.driver.js';
import { describeWithSqlite } from '../../support/backends/sqlite-node.js';
import { closeAfterTest } from '../../support/backends/store-setup.js';
import { testCasFormats } from './cas-formats.js';
import { testFenceFormats } from './fence-formats.js';
import { FUTURE_SEQUENCE, openLocks } from './version-1.js';

describeWithSqlite(import.meta.filename, 'the stored formats in SQLite', () => {
  let folder: string;
  let database: SqliteDatabase;
  const query = async (sql: string, values: string[] = []) => database.prepare(sql).all(...values);

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'stored-formats-'));
    database = (await loadSqlite())(join(folder, 'frozen.sqlite'));
    database.exec(`PRAGMA journal_mode = WAL; PRAGMA application_id = ${0x6e6c636b};
      CREATE TABLE nestjs_locked (key BLOB PRIMARY KEY, value BLOB NOT NULL, version INTEGER NOT NULL,
        written_at REAL NOT NULL) WITHOUT ROWID;
      CREATE TABLE nestjs_locked_version (id INTEGER PRIMARY KEY CHECK (id = 1), version INTEGER NOT NULL);
      INSERT INTO nestjs_locked_version VALUES (1, 1700000000000000)`);
  });
  afterAll(() => {
    database?.close();
    rmSync(folder, { recursive: true });
  });

  testCasFormats({
    openBackend: () => new SqliteBackend({ file: join(folder, 'frozen.sqlite') }),
    async read(key) {
      const sql = 'SELECT CAST(value AS text) AS value, version FROM nestjs_locked WHERE key = CAST(? AS blob)';
      const [row] = (await query(sql, [key])) as { value: string; version: number }[];
      return row && { value: row.value, version: BigInt(row.version) };
    },
    async plant(key, value) {
      const uptimeMs = Number(process.hrtime.bigint()) / 1e6;
      await query(`INSERT INTO nestjs_locked VALUES (CAST(? AS blob), CAST(? AS blob), 1000, ${uptimeMs})`, [
        key,
        value,
      ]);
      return 1_000n;
    },
    async advanceCounter() {
      database.exec(`UPDATE nestjs_locked_version SET version = ${FUTURE_SEQUENCE}`);
      return FUTURE_SEQUENCE;
    },
  });

  testFenceFormats('sqlite', { query, describeTable: (table) => query(`PRAGMA table_info(${table})`) });

  it('creates the tables, and marks the file', async () => {
    const file = join(folder, 'created.sqlite');
    await openLocks(new SqliteBackend({ file })).run('a', () => undefined);
    const created = closeAfterTest((await loadSqlite())(file));
    for (const pragma of [
      'table_info(nestjs_locked)',
      'table_info(nestjs_locked_version)',
      'application_id',
      'journal_mode',
    ]) {
      expect(created.prepare(`PRAGMA ${pragma}`).all()).toEqual(await query(`PRAGMA ${pragma}`));
    }
  });
});
