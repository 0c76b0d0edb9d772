import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { MysqlBackend, mysqlTableSql } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { readDocumentedSql } from '../../support/repository/documented-sql.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMySql } from '../../support/servers/mysql-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { Deferred } from '../../support/time/deferred.js';

/** It removes the tokens of running calls, so its page says to stop the application first. */
const EMPTY_TABLE = 'DELETE FROM nestjs_locked_fences';
const AGE_ROWS = "UPDATE nestjs_locked_fences SET updated_at = now() - INTERVAL '31' DAY";

describe.each([
  { name: 'PostgreSQL', dialect: 'postgres', start: startPostgres },
  { name: 'MariaDB', dialect: 'mysql', start: startMariaDb },
  { name: 'MySQL', dialect: 'mysql', start: startMySql },
] as const)('on $name, beside an open transaction and running calls,', ({ dialect, start }) => {
  let server: Awaited<ReturnType<typeof start>>;
  let application: DataSource;
  let operator: DataSource;
  let locks: LockManager;

  beforeAll(async () => {
    server = await start();
    const { url } = server;
    application = await new DataSource({ type: dialect, url }).initialize();
    operator = await new DataSource({
      type: dialect,
      url,
      poolSize: 1,
      extra: { multipleStatements: true },
    }).initialize();
    await operator.query('CREATE TABLE wallet (id int PRIMARY KEY); CREATE ROLE app');
    await operator.query(fenceTableSql(dialect));
    const backend = new (dialect === 'mysql' ? MysqlBackend : PostgresBackend)({ url, createTable: true });
    locks = new LockManager({ backend, leaseMs: 600_000, waitMs: 600_000, drainMs: 0 });
  });
  afterAll(async () => {
    await Promise.all([locks?.close(), application?.destroy(), operator?.destroy()]);
    await server?.stop();
  });

  const call = (key: string, next?: () => Promise<void>): Promise<unknown> =>
    locks.run(key, () =>
      application.transaction(async (manager) => {
        await fence(manager);
        await manager.query('SELECT * FROM wallet').then(next);
      }),
    );

  /** Runs a statement while a transaction is open, which ends only after the statement and the other calls. */
  async function runBesideCalls(sql: string): Promise<void> {
    // All keys have old rows, so a statement may lock some before it finds those of the open transaction.
    for (const key of ['a', 'old', 'open', 'z']) await call(key);
    await operator.query(AGE_ROWS);
    const [begun, ended] = [new Deferred(), new Deferred()];
    const open = call('open', () => (begun.resolve(), ended.promise));
    await Promise.race([begun.promise, open]);
    const statement = { isRunning: true };
    const traffic = ['a', 'z'].map(async (key) => {
      while (statement.isRunning) await call(key);
      await call(key);
    });
    try {
      await operator.query(sql).finally(() => (statement.isRunning = false));
    } finally {
      await Promise.all(traffic).finally(ended.resolve);
      await open;
    }
  }

  const statements = readDocumentedSql().filter((each) => each.dialect === dialect && each.sql !== EMPTY_TABLE);
  const findSql = (text: string): string | undefined => statements.find(({ sql }) => sql.includes(text))?.sql;
  const [cleanUp, addColumn] = [findSql('updated_at <'), findSql('ADD COLUMN')];

  it('the clean-up deletes the rows of unused keys', async () => {
    await runBesideCalls(cleanUp!);
    const rows: { lock_key: string }[] = await operator.query('SELECT lock_key FROM nestjs_locked_fences ORDER BY 1');
    expect(rows.map((row) => row.lock_key).join()).toBe('a,open,z');
  });

  it.each([
    ...statements.filter(({ sql }) => sql !== cleanUp && sql !== addColumn),
    { page: 'fenceTableSql()', sql: fenceTableSql(dialect) },
    ...(dialect === 'mysql' ? [{ page: 'mysqlTableSql()', sql: mysqlTableSql() }] : []),
  ])('statement $# ends, and no call fails: $page', ({ sql }) => runBesideCalls(sql));

  if (addColumn !== undefined) {
    it('a new column gives way, and is added later', async () => {
      await expect(runBesideCalls(addColumn)).rejects.toThrow('lock timeout');
      await operator.query(addColumn);
    });
  }
});
