import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { LockManager, LockModule } from 'nestjs-locked';
import { MysqlBackend, mysqlTableSql } from 'nestjs-locked/mysql';
import { PostgresBackend, postgresTableSql } from 'nestjs-locked/postgres';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { FenceCleanupService as MysqlCleanup } from '../../../docs/snippets/fence/mysql/fence-cleanup.service.js';
import { FenceCleanupService as PostgresCleanup } from '../../../docs/snippets/fence/postgres/fence-cleanup.service.js';
import { withApplication } from '../../support/repository/documentation.js';
import { readDocumentedSql } from '../../support/repository/documented-sql.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMySql } from '../../support/servers/mysql-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { Deferred } from '../../support/time/deferred.js';

/** It removes the tokens of running calls, so its page says to stop the application first. */
const EMPTY_TABLE = 'DELETE FROM nestjs_locked_fences';
const POSTGRES_TABLE = 'locks.nestjs_locked';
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
    if (dialect === 'postgres') await operator.query('CREATE SCHEMA locks');
    const backend =
      dialect === 'mysql'
        ? new MysqlBackend({ url, createTable: true })
        : new PostgresBackend({ url, createTable: true, table: POSTGRES_TABLE });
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
  async function runBesideCalls(run: () => Promise<unknown>): Promise<void> {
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
      await run().finally(() => (statement.isRunning = false));
    } finally {
      await Promise.all(traffic).finally(ended.resolve);
      await open;
    }
  }

  const statements = readDocumentedSql().filter((each) => each.dialect === dialect && each.sql !== EMPTY_TABLE);
  const addColumn = statements.find(({ sql }) => sql.includes('ADD COLUMN'))?.sql;

  describe('the clean-up job', () => {
    const Cleanup = dialect === 'mysql' ? MysqlCleanup : PostgresCleanup;
    const cleanUp = (): Promise<void> => new Cleanup(operator).deleteUnusedFences();
    const readKeys = async (): Promise<string> => {
      const rows: { lock_key: string }[] = await operator.query('SELECT lock_key FROM nestjs_locked_fences ORDER BY 1');
      return rows.map((row) => row.lock_key).join();
    };

    it('deletes more than one batch of unused keys', async () => {
      const rows = Array.from({ length: 10_001 }, (_, index) => `('order:${index}', 1)`);
      await operator.query(`INSERT INTO nestjs_locked_fences (lock_key, token) VALUES ${rows.join()}`);
      await runBesideCalls(cleanUp);
      expect(await readKeys()).toBe('a,open,z');
    });

    it('does not wait for the open transaction in a small table', async () => {
      await runBesideCalls(cleanUp);
      expect(await readKeys()).toBe('a,open,z');
    });

    it('is scheduled in an application, and keeps the keys of the last 30 days', async () => {
      for (const key of ['a', 'old']) await call(key);
      await operator.query(AGE_ROWS);
      await operator.query(`${AGE_ROWS.replace('31', '29')} WHERE lock_key = 'a'`);
      const providers = [Cleanup, { provide: DataSource, useValue: operator }];
      const imports = [ScheduleModule.forRoot(), LockModule.forRoot()];
      await withApplication({ module: class AppModule {}, imports, providers }, async (app) => {
        expect(app.get(SchedulerRegistry).getCronJobs().size).toBe(1);
        await app.get<{ deleteUnusedFences(): Promise<void> }>(Cleanup).deleteUnusedFences();
      });
      expect(await readKeys()).toBe('a');
    });

    if (dialect === 'mysql') {
      it('works with sql_safe_updates', async () => {
        await call('old');
        await operator.query(`${AGE_ROWS}; SET sql_safe_updates = 1`);
        await cleanUp().finally(() => operator.query('SET sql_safe_updates = 0'));
        expect(await readKeys()).toBe('');
      });

      it('does not leave its isolation level to the next transaction, even if it fails', async () => {
        // No variable shows the level of the next transaction, but the default one does not see a new row.
        const seesNewRow = (id: number): Promise<boolean> =>
          operator.transaction(async (manager) => {
            await manager.query('SELECT * FROM wallet');
            await application.query(`INSERT INTO wallet VALUES (${id})`);
            return (await manager.query(`SELECT * FROM wallet WHERE id = ${id}`)).length > 0;
          });
        await cleanUp();
        expect(await seesNewRow(1)).toBe(false);
        await operator.query('DROP TABLE nestjs_locked_fences');
        await expect(cleanUp().finally(() => application.query(fenceTableSql(dialect)))).rejects.toThrow('exist');
        expect(await seesNewRow(2)).toBe(false);
      });
    }
  });

  it.each([
    ...statements.filter(({ sql }) => sql !== addColumn),
    { page: 'fenceTableSql()', sql: fenceTableSql(dialect) },
    { page: 'the table of locks', sql: dialect === 'mysql' ? mysqlTableSql() : postgresTableSql(POSTGRES_TABLE) },
  ])('statement $# ends, and no call fails: $page', ({ sql }) => runBesideCalls(() => operator.query(sql)));

  it('the printed SQL of each table can stand before another statement of a migration', async () => {
    const tableSql = dialect === 'mysql' ? mysqlTableSql : postgresTableSql;
    await operator.query([fenceTableSql(dialect, 'fences'), tableSql('locks'), 'DROP TABLE fences, locks'].join('\n'));
  });

  if (addColumn !== undefined) {
    it('a new column gives way, and is added later', async () => {
      await expect(runBesideCalls(() => operator.query(addColumn))).rejects.toThrow('lock timeout');
      await operator.query(addColumn);
    });
  }
});
