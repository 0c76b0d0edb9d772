import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from '@jest/globals';
import { buildSchemaLockSql, resolveObjectNames } from '../../../lib/backends/postgres/postgres.schema.js';
import type { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import { postgresTableSql } from '../../../lib/entries/postgres.js';
import { createWrite, getVersion, writeAll } from '../../../lib/testing/conformance/store/store-calls.js';
import {
  createOptions,
  inOpenTransaction,
  openStore,
  server,
  waitForBlocked,
} from '../../support/backends/postgres-setup.js';
import { A, B, createTableName, expectAdvice, getWrittenVersion } from '../../support/backends/store-setup.js';

/** Runs SQL in which `locks` stands for the name of the table. */
async function runOn(table: string, sql: string): Promise<void> {
  await server.admin.query(sql.replaceAll('locks', table));
}

/** Inserts, updates and deletes a key, and returns the versions of the insertion and the update. */
async function useKey(store: PostgresStore, key = 'key'): Promise<[bigint, bigint]> {
  const inserted = await getWrittenVersion(store.write(createWrite(key, A, null, true)));
  const updated = await getWrittenVersion(store.write(createWrite(key, B, inserted, true)));
  await getWrittenVersion(store.write(createWrite(key, null, updated, true)));
  return [inserted, updated];
}

describe('the versions of a running store keep rising', () => {
  it.each([
    ['DROP SEQUENCE locks_version', true],
    ['DROP SEQUENCE locks_version; DROP TABLE locks', true],
    ['DROP SEQUENCE locks_version; CREATE SEQUENCE locks_version START 1', false],
    ['ALTER SEQUENCE locks_version RESTART', false],
    [`SELECT setval('locks_version', 1000)`, false],
    ['TRUNCATE locks', false],
  ])('after %s, with createTable: %s', async (sql, createTable) => {
    const table = createTableName();
    await server.admin.query(postgresTableSql(table));
    const stores = [openStore({ table, createTable }), openStore({ table, createTable })];
    let last = 0n;
    for (let round = 0; round < 3; round += 1) {
      const versions = (await Promise.all(stores.map((store, index) => useKey(store, `key ${index}`)))).flat();
      expect(versions.filter((version) => version <= last || version >= 2n ** 53n)).toEqual([]);
      last = versions.reduce((a, b) => (a > b ? a : b));
      await runOn(table, sql);
    }
  });

  it('if the first write after a restart of the sequence is a batch of renewals', async () => {
    const table = createTableName();
    const store = openStore({ table });
    const keys = ['a', 'b'];
    const before = (
      await writeAll(
        store,
        keys.map((key) => createWrite(key, A, null)),
      )
    ).map(getVersion);
    await runOn(table, 'ALTER SEQUENCE locks_version RESTART');
    const updated = await store.writeBatch(keys.map((key, index) => createWrite(key, B, before[index]!)));
    expect(getVersion(updated[0])).toBeGreaterThan(before[1]!);
  });

  it('if the sequence is restarted while the clock is behind the version of a row', async () => {
    const table = createTableName();
    const store = openStore({ table });
    const [, last] = await useKey(store);
    await runOn(table, `SELECT setval('locks_version', ${last + 10n ** 12n})`);
    const held = await getWrittenVersion(store.write(createWrite('held', A, null, true)));
    await runOn(table, 'ALTER SEQUENCE locks_version RESTART');
    expect(await getWrittenVersion(store.write(createWrite('held', B, held, true)))).toBeGreaterThan(held);
  });

  it('after the migration, if the store may neither create nor set the sequence and fails until then', async () => {
    const table = createTableName();
    await server.admin.query(`${postgresTableSql(table)} CREATE ROLE restricted LOGIN`);
    const grant =
      'GRANT SELECT, INSERT, UPDATE, DELETE ON locks TO restricted; GRANT USAGE ON locks_version TO restricted';
    await runOn(table, grant);
    const store = openStore({ table, createTable: false, options: createOptions({ user: 'restricted' }) });
    const [, before] = await useKey(store);
    await runOn(table, 'DROP SEQUENCE locks_version');
    await expectAdvice(store.write(createWrite('key', A, null, true)), 'postgresTableSql()');
    await runOn(table, `CREATE SEQUENCE locks_version; ${grant}`);
    await expectAdvice(
      store.write(createWrite('key', A, null, true)),
      'is new or was restarted, so it would repeat old fencing tokens',
    );
    await server.admin.query(postgresTableSql(table));
    expect((await useKey(store))[0]).toBeGreaterThan(before);
  });

  it('after a backup was restored, if the sequence is restarted as the page says', async () => {
    const page = readFileSync(join(import.meta.dirname, '../../../docs/backends/postgres.md'), 'utf8');
    await server.admin.query('CREATE SCHEMA IF NOT EXISTS locks');
    const store = openStore({ table: 'locks.nestjs_locked' });
    const [backup] = await useKey(store);
    const [, last] = await useKey(store);
    await server.admin.query(`SELECT setval('locks.nestjs_locked_version', ${backup})`);
    await server.admin.query(/ALTER SEQUENCE .*;/.exec(page)![0]);
    expect((await useKey(store))[0]).toBeGreaterThan(last);
  });
});

describe('a store that starts', () => {
  /** Creates a table whose sequence is so many seconds ahead of the clock. */
  async function createTable(aheadSeconds: number): Promise<{ table: string; last: bigint }> {
    const [table, last] = [createTableName(), BigInt(Date.now() + aheadSeconds * 1_000) * 1_000n];
    await server.admin.query(`${postgresTableSql(table)} SELECT setval('${table}_version', ${last})`);
    return { table, last };
  }

  it('lets the versions catch up with the clock, which the tokens of other backends follow', async () => {
    const { table } = await createTable(-2);
    const now = BigInt(Date.now()) * 1_000n;
    expect((await useKey(openStore({ table })))[0]).toBeGreaterThan(now);
  });

  it('does not lower versions that are ahead of the clock', async () => {
    const { table, last } = await createTable(3_600);
    expect((await useKey(openStore({ table })))[0]).toBeGreaterThan(last);
  });

  it('works with the old versions if it may not update the sequence', async () => {
    const { table, last } = await createTable(-3_600);
    await runOn(table, 'CREATE ROLE plain LOGIN; GRANT ALL ON locks TO plain; GRANT USAGE ON locks_version TO plain');
    expect((await useKey(openStore({ table, options: createOptions({ user: 'plain' }) })))[0]).toBe(last + 1n);
  });

  it('does not undo what another start has set while it waited', async () => {
    const { table, last } = await createTable(-3_600);
    const other = await inOpenTransaction(`SELECT ${buildSchemaLockSql(resolveObjectNames(table).name)}`);
    const starting = useKey(openStore({ table }));
    await waitForBlocked(1);
    await other.query(`SELECT setval('${table}_version', ${last + 10n ** 12n}); COMMIT`);
    expect((await starting)[0]).toBeGreaterThan(last + 10n ** 12n);
  });

  it('lowers no version of the traffic of other stores', async () => {
    const { table, last } = await createTable(-3_600);
    const running = openStore({ table });
    await useKey(running);
    await runOn(table, `SELECT setval('locks_version', ${last})`);
    const stores = [running, running, ...Array.from({ length: 8 }, () => openStore({ table }))];
    const histories = await Promise.all(
      stores.map(async (store, index) => {
        const versions: bigint[] = [];
        while (versions.length < 40) versions.push(...(await useKey(store, `key ${index}`)));
        return versions;
      }),
    );
    for (const versions of histories) expect(versions).toEqual(versions.toSorted((a, b) => Number(a - b)));
    expect(new Set(histories.flat()).size).toBe(400);
  });
});

describe('a new and a running store refuse to write', () => {
  it.each([
    ['ALTER SEQUENCE locks_version CACHE 20', 'CACHE 1'],
    ['ALTER SEQUENCE locks_version CYCLE', 'NO CYCLE'],
    ['ALTER SEQUENCE locks_version INCREMENT -1', 'INCREMENT 1'],
    ['ALTER SEQUENCE locks_version START 1500000000000000 RESTART', 'START 1'],
    ['DROP SEQUENCE locks_version; CREATE SEQUENCE locks_version AS integer', 'bigint sequence'],
    [`SELECT setval('locks_version', 9007199254740990)`, 'too large for fencing tokens'],
    ['ALTER TABLE locks SET UNLOGGED', 'SET LOGGED'],
    ['ALTER TABLE locks RENAME TO locks_old; CREATE TABLE locks (LIKE locks_old)', 'the table'],
    ['ALTER TABLE locks ALTER version TYPE double precision', 'version bigint'],
    ['ALTER TABLE locks ALTER written_at TYPE timestamp(3)', 'written_at timestamptz'],
    ['ALTER TABLE locks ALTER expires_at TYPE timestamp(3)', 'expires_at timestamptz'],
  ])('after %s', async (sql, advice) => {
    const table = createTableName();
    const running = openStore({ table });
    await useKey(running);
    await runOn(table, sql);
    for (const store of [running, openStore({ table })])
      await expectAdvice(store.write(createWrite('key', A, null, true)), advice);
    expect(await running.read('key')).toBeNull();
  });

  it('to a table without a primary key', async () => {
    const table = createTableName();
    await server.admin.query(postgresTableSql(table));
    await runOn(table, 'ALTER TABLE locks DROP CONSTRAINT locks_pkey');
    await expectAdvice(
      openStore({ table }).write(createWrite('key', A, null, true)),
      'needs a primary key on the column key',
    );
  });
});

describe('default grants', () => {
  beforeAll(async () => {
    const roles = 'PUBLIC, anon, authenticated, app_group';
    await server.admin.query(`CREATE SCHEMA exposed; GRANT USAGE ON SCHEMA exposed TO PUBLIC;
      CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE app_group; CREATE ROLE app LOGIN IN ROLE app_group;
      ALTER DEFAULT PRIVILEGES IN SCHEMA exposed GRANT ALL ON TABLES TO ${roles};
      ALTER DEFAULT PRIVILEGES IN SCHEMA exposed GRANT ALL ON SEQUENCES TO ${roles}`);
  });

  it.each([
    ['postgresTableSql', (table: string) => server.admin.query(postgresTableSql(table))],
    ['createTable', (table: string) => openStore({ table }).read('key')],
  ])('are revoked from anonymous roles by %s, but not from the application', async (_name, create) => {
    const table = `exposed.${createTableName()}`;
    await create(table);
    const { rows } = await server.admin
      .query(`SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated', 'app')
      AND (has_table_privilege(oid, '${table}', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')
        OR has_sequence_privilege(oid, '${table}_version', 'SELECT, UPDATE, USAGE'))`);
    expect(rows).toEqual([{ rolname: 'app' }]);
    await useKey(openStore({ table, options: createOptions({ user: 'app' }) }));
  });
});
