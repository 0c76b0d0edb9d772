// The stored formats of version 1.0 for the table of fencing tokens. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { expect, it } from '@jest/globals';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fence, fenceTableSql, type SqlDialect } from 'nestjs-locked/transactions';
import { openLocks } from './version-1.js';

interface RawDatabase {
  /** Runs a statement, always on the same connection. */
  query(sql: string, values?: string[]): Promise<unknown[]>;
  /** Returns the definition of a table as the database reports it, without the name of the table. */
  describeTable(table: string): Promise<unknown>;
}

export function testFenceFormats(dialect: SqlDialect, { query, describeTable }: RawDatabase): void {
  const keyType = dialect === 'mysql' ? 'varchar(1375) CHARACTER SET ascii COLLATE ascii_bin' : 'text';
  const timeType = { postgres: 'timestamptz', mysql: 'datetime', sqlite: 'text' }[dialect];
  const createTable = (table: string) =>
    query(`CREATE TABLE IF NOT EXISTS ${table} (lock_key ${keyType} NOT NULL, token bigint NOT NULL,
      updated_at ${timeType} NOT NULL DEFAULT CURRENT_TIMESTAMP, PRIMARY KEY (lock_key))`);
  const runFenced = (key: string): Promise<bigint> =>
    openLocks(new MemoryBackend()).run(key, async (lock) => {
      await query('BEGIN');
      await fence({ dialect, query }).finally(() => query('COMMIT'));
      return lock.fencingToken;
    });

  it('creates the table of fencing tokens', async () => {
    await createTable('frozen_fences');
    await query(fenceTableSql(dialect, 'current_fences'));
    expect(await describeTable('current_fences')).toEqual(await describeTable('frozen_fences'));
  });

  it.each([
    ['order:1', 'order:1'],
    ['café', 'base64:Y2Fmw6k='],
  ])('writes the fencing token of %s, and obeys a larger stored token', async (key, storedKey) => {
    await createTable('nestjs_locked_fences');
    const token = await runFenced(key);
    const where = `WHERE lock_key = '${storedKey}'`;
    const digits = `CAST(token AS ${dialect === 'mysql' ? 'CHAR' : 'text'}) AS digits`;
    expect(await query(`SELECT ${digits} FROM nestjs_locked_fences ${where}`)).toEqual([{ digits: String(token) }]);

    await query(`UPDATE nestjs_locked_fences SET token = 9000000000000000000 ${where}`);
    await expect(runFenced(key)).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'fenced' });
  });
}
