import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import type pg from 'pg';
import { CasBackend } from '../../../lib/backends/index.js';
import { postgresTableSql } from '../../../lib/backends/postgres/index.js';
import { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import { LockConfigError, LockManager } from '../../../lib/core/index.js';
import { until } from '../../support/until.js';
import { testValues } from '../../support/suites/store-contract.js';
import {
  countBlocked,
  inOpenTransaction,
  openStore,
  createPool,
  server,
  stopTimers,
  waitForBlocked,
} from '../../support/postgres-setup.js';
import {
  A,
  ageMs,
  B,
  expectAdvice,
  listKeys,
  createTableName,
  closeAfterTest,
  getWrittenVersion,
} from '../../support/store-setup.js';

describe('a value in PostgreSQL', () => {
  testValues(() => {
    const table = createTableName();
    return [openStore({ table }), openStore({ table })];
  });

  it('is returned in its latest version if the write had to wait for another transaction', async () => {
    const table = createTableName();
    const store = openStore({ table });
    const first = await getWrittenVersion(store.write('there', A, null));
    const other = await inOpenTransaction(`UPDATE ${table} SET value = 'b', version = 100`);
    await other.query(`INSERT INTO ${table} VALUES ('new', 'b', 200)`);
    const writes = [store.write('there', A, first), store.write('there', null, first), store.write('new', A, null)];
    await waitForBlocked(3);
    await other.query('COMMIT');
    const current = (version: bigint) => ({ ok: false, current: { version, value: B, ageMs } });
    expect(await Promise.all(writes)).toEqual([current(100n), current(100n), current(200n)]);
  });

  it('is read correctly with any type parsers of the pool and any bytea_output', async () => {
    const types = { getTypeParser: () => () => 'something else' } as unknown as pg.CustomTypesConfig;
    await server.admin.query(`ALTER DATABASE postgres SET bytea_output = 'escape'`);
    try {
      for (const config of [{ types }, { binary: true }] as pg.PoolConfig[]) {
        const store = openStore({ pool: createPool(config), table: createTableName() });
        const written = await store.write('key', Buffer.from([0, 255, 92]), null);
        expect(written).toEqual({ ok: true, version: 1n });
        expect(await store.read('key')).toEqual({ version: 1n, value: Buffer.from([0, 255, 92]), ageMs });
      }
    } finally {
      await server.admin.query('ALTER DATABASE postgres RESET bytea_output');
    }
  });

  it.each(['read committed', 'repeatable read', 'serializable'])(
    'is swapped atomically under %s',
    async (isolation) => {
      await server.admin.query(`ALTER DATABASE postgres SET default_transaction_isolation = '${isolation}'`);
      try {
        const stores = Array.from({ length: 4 }, () => openStore({ pool: createPool({ max: 2 }) }));
        const key = `swaps under ${isolation}`;
        let added = 0;
        const add = async (store: PostgresStore): Promise<void> => {
          for (let conflicts = 0; conflicts < 1_000; conflicts += 1) {
            const now = await store.read(key);
            const next = Buffer.from(String(Number(now?.value.toString() ?? 0) + 1));
            if ((await store.write(key, next, now?.version ?? null)).ok) return void (added += 1);
          }
        };
        await Promise.all(stores.flatMap((store) => Array.from({ length: 10 }, () => add(store))));
        expect(added).toBe(40);
        expect((await stores[0]!.read(key))?.value.toString()).toBe('40');
      } finally {
        await server.admin.query('ALTER DATABASE postgres RESET default_transaction_isolation');
      }
    },
  );
});

describe('writes that PostgreSQL gets at the same time', () => {
  it('are one transaction, in which each has its own result', async () => {
    const table = createTableName();
    const store = openStore({ table });
    const taken = await store.write('taken', A, null);
    const keys = Array.from({ length: 20 }, (_, index) => `key ${index}`);
    const write = (key: string) => store.write(key, A, null, false);
    const [conflict, again, ...inserted] = await Promise.all(['taken', 'key 0', ...keys].map(write));
    expect(conflict).toEqual({ ok: false, current: { version: taken.ok && taken.version, value: A, ageMs } });
    expect(again).toMatchObject({ ok: true });
    expect(inserted[0]).toMatchObject({ ok: false });
    const rows = `SELECT count(*)::int AS rows, count(DISTINCT xmin::text)::int AS transactions FROM ${table}`;
    expect((await server.admin.query(rows)).rows).toEqual([{ rows: 21, transactions: 2 }]);

    const versions = await Promise.all(keys.map(async (key) => (await store.read(key))!.version));
    expect(inserted.slice(1).map((written) => written.ok && written.version)).toEqual(versions.slice(1));
    // The first two expect the version of the other one.
    const expected = [versions[1]!, versions[0]!, ...versions.slice(2)];
    const deleted = await Promise.all(keys.map((key, index) => store.write(key, null, expected[index]!, false)));
    expect(deleted.map(({ ok }) => ok)).toEqual(keys.map((_, index) => index > 1));
    expect((await server.admin.query(rows)).rows).toEqual([{ rows: 3, transactions: 2 }]);
  });

  it('wait for a row that someone has locked by hand only for commandTimeoutMs', async () => {
    // Only the server ends the wait, after half of commandTimeoutMs.
    stopTimers();
    const table = createTableName();
    const store = openStore({ table, commandTimeoutMs: 1_000 });
    const keys = ['by hand', 'b', 'c'];
    const versions = await Promise.all(keys.map((key) => getWrittenVersion(store.write(key, A, null))));
    await inOpenTransaction(`SELECT FROM ${table} WHERE key = 'by hand' FOR UPDATE`);
    const deleted = await Promise.allSettled(keys.map((key, index) => store.write(key, null, versions[index]!)));
    expect(deleted.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
    expect(await listKeys(store, '')).toEqual(['by hand']);
  });

  it('never wait for each other in a circle', async () => {
    const table = createTableName();
    const stores = Array.from({ length: 4 }, () => openStore({ table, pool: createPool({ max: 3 }) }));
    const keys = Array.from({ length: 10 }, (_, index) => `key ${index}`);
    const use = async (store: PostgresStore, key: string): Promise<void> => {
      const written = await store.write(key, A, null, false);
      if (written.ok) expect(await store.write(key, null, written.version, false)).toMatchObject({ ok: true });
    };
    for (let round = 0; round < 50; round += 1) {
      await Promise.all(
        stores.map((store, index) => {
          const ordered = index % 2 === 0 ? keys : keys.toReversed();
          return Promise.all(ordered.map((key) => use(store, key)));
        }),
      );
    }
    // The server logs a deadlock before it responds, whereas its statistics lag.
    expect(readFileSync(join(server.folder, 'server.log'), 'utf8')).not.toContain('deadlock detected');
  });
});

describe('a connection of PostgreSQL that belongs to the store', () => {
  it('finds keys by the index, also if the table was empty when its statements were planned', async () => {
    const table = createTableName();
    await server.admin.query(`${postgresTableSql(table)}; ALTER TABLE ${table} SET (autovacuum_enabled = off)`);
    await server.admin.query(`VACUUM ${table}`);
    const store = openStore({ url: server.url, table, listen: false });
    const use = async (): Promise<void> => {
      const written = await store.write('key', A, null, false);
      if (written.ok) await store.write('key', null, written.version, false);
    };
    for (let round = 0; round < 100; round += 1) await use();
    // A connection reports its statistics when it ends, at the latest.
    await store.close();
    const { rows } = await until('the server has counted them', async () => {
      const counts = `SELECT seq_scan::int AS scans FROM pg_stat_user_tables WHERE relname = $1 AND n_tup_del >= 100`;
      const found = await server.admin.query(counts, [table]);
      return found.rowCount === 1 && found;
    });
    // One scan has built the index. It was on another connection, which may not have reported it yet.
    expect(rows[0].scans).toBeLessThanOrEqual(1);
  });
});

describe('a lock whose release has resolved', () => {
  it('is seen by no other connection, even if another caller gives up waiting for it meanwhile', async () => {
    const [holder, waiter, observer] = Array.from({ length: 3 }, () => {
      return closeAfterTest(
        new LockManager({ backend: new CasBackend({ store: openStore() }), leaseMs: 60_000, waitMs: 120_000 }),
      );
    }) as [LockManager, LockManager, LockManager];
    for (let round = 0; round < 8 * 5; round += 1) {
      const lock = await holder.acquire(`key ${round}`);
      const other = waiter.run(lock.key, { waitMs: 1 + (round % 8) }, () => undefined).catch(() => undefined);
      await sleep(round % 5);
      expect(await lock.release()).toBe(true);
      const { holders, waiters } = await observer.inspect(lock.key);
      expect([...holders, ...waiters].map(({ fencingToken }) => fencingToken)).not.toContain(lock.fencingToken);
      await other;
    }
  });
});

describe('the versions of a key', () => {
  it.each([
    ['does not exist', false],
    ['exists, and is deleted meanwhile', true],
  ])('rise in the order of the writes if an insertion is delayed and its key %s', async (_name, there) => {
    const table = createTableName();
    const store = openStore({ table });
    await store.read('key');
    const current = there ? await store.write('key', A, null) : undefined;
    await server.admin.query(`
      CREATE TABLE ${table}_landed (number bigserial, version bigint);
      CREATE FUNCTION ${table}_land() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN INSERT INTO ${table}_landed (version) VALUES (NEW.version); RETURN NULL; END $$;
      CREATE TRIGGER land AFTER INSERT OR UPDATE ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}_land();
      -- Delays an insertion that has drawn its version, but is not written yet.
      CREATE FUNCTION ${table}_wait() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN IF NEW.value = 'late' THEN PERFORM pg_advisory_xact_lock(1); END IF; RETURN NEW; END $$;
      CREATE TRIGGER wait BEFORE INSERT ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}_wait();`);

    const barrier = await inOpenTransaction('SELECT pg_advisory_xact_lock(1)');
    const late = store.write('key', Buffer.from('late'), null);
    await waitForBlocked(1);
    let haveOvertaken = false;
    const others = overtake().finally(() => (haveOvertaken = true));
    await until('the other writes wait or have ended', async () => haveOvertaken || (await countBlocked()) === 2);
    await barrier.query('ROLLBACK');
    await Promise.all([late, others]);

    const { rows } = await server.admin.query<{ version: string }>(
      `SELECT version FROM ${table}_landed ORDER BY number`,
    );
    const landed = rows.map(({ version }) => Number(version));
    expect(landed.length).toBeGreaterThan(3);
    expect(landed).toEqual([...new Set(landed)].toSorted((a, b) => a - b));

    async function overtake(): Promise<void> {
      if (current?.ok) await remove(current.version);
      for (let round = 0; round < 3; round += 1) {
        const written = await store.write('key', A, null);
        const version = written.ok ? written.version : written.current?.version;
        if (version !== undefined) await remove(version);
      }
    }

    async function remove(version: bigint): Promise<void> {
      const updated = await store.write('key', B, version);
      if (updated.ok) await store.write('key', null, updated.version);
    }
  });

  it('rise over a table that is dropped and made anew, and over a restart of the server', async () => {
    const table = createTableName();
    const versions: bigint[] = [];
    const write = async (): Promise<unknown> =>
      versions.push(await getWrittenVersion(openStore({ table }).write('key', A, null)));
    await write();
    await server.admin.query(`DROP TABLE ${table}`);
    await write();
    await server.admin.query(`DELETE FROM ${table}`);
    await server.restart();
    await write();
    expect(versions).toEqual([...new Set(versions)].toSorted((a, b) => (a < b ? -1 : 1)));
  });
});

describe('a sequence that starts again at 1, as on a logical replica,', () => {
  it('goes on behind all tokens when it is set as the page says, however often', async () => {
    const page = readFileSync(join(import.meta.dirname, '../../../docs/backends/postgres.md'), 'utf8');
    const [setOn] = /SELECT setval.*;/.exec(page)!;
    const store = openStore();
    const version = (): Promise<bigint> => getWrittenVersion(store.write(`version ${(keys += 1)}`, A, null));
    let keys = 0;
    for (let last = await version(), round = 0; round < 2; round += 1) {
      await server.admin.query('ALTER SEQUENCE nestjs_locks_version RESTART');
      expect(await version()).toBe(1n);
      await server.admin.query(setOn);
      const next = await version();
      expect(next).toBeGreaterThan(last);
      expect(next).toBeLessThan(BigInt(Number.MAX_SAFE_INTEGER) / 2n);
      last = next;
    }
  });
});

describe('an insertion that has to wait for another transaction for longer than commandTimeoutMs', () => {
  it('writes nothing', async () => {
    // Only the server ends the wait, after half of commandTimeoutMs.
    stopTimers();
    const table = createTableName();
    const store = openStore({ table, commandTimeoutMs: 200 });
    await store.read('key');
    const blocker = await inOpenTransaction(`INSERT INTO ${table} VALUES ('key', 'b', 1)`);
    await expect(store.write('key', A, null)).rejects.toThrow('lock timeout');
    await blocker.query('ROLLBACK');
    expect(await store.read('key')).toBeNull();
    expect(await openStore({ table }).write('key', A, null)).toMatchObject({ ok: true });
  });
});

describe('the table', () => {
  it('is created once if many stores need it at the same time', async () => {
    const table = createTableName();
    const stores = Array.from({ length: 12 }, () => openStore({ table, pool: createPool({ max: 2 }) }));
    const written = await Promise.all(stores.map((store) => store.write('key', A, null)));
    expect(written.filter(({ ok }) => ok)).toHaveLength(1);
  });

  it('is created by the SQL for migrations, also in a schema, and is not changed by running it twice', async () => {
    await server.admin.query('CREATE SCHEMA IF NOT EXISTS locks');
    const table = `locks.${createTableName()}`;
    const store = openStore({ table, createTable: false });
    await expectAdvice(store.read('key'), 'Set createTable: true, or run postgresTableSql()');
    await server.admin.query(postgresTableSql(table));
    const written = await store.write('key', A, null);
    await server.admin.query(postgresTableSql(table));
    expect(await store.read('key')).toEqual({ version: written.ok && written.version, value: A, ageMs });
  });

  it('is in the schema public if no schema is given, whatever the search_path of the connection', async () => {
    await server.admin.query('CREATE SCHEMA elsewhere');
    const table = createTableName();
    const elsewhere = { pool: createPool({ options: '-c search_path=elsewhere' }), table };
    const written = await openStore(elsewhere).write('key', A, null);
    expect(await openStore({ table }).read('key')).toEqual({ version: written.ok && written.version, value: A, ageMs });
    expect(await openStore({ table: `public.${table}` }).write('key', B, null)).toMatchObject({ ok: false });
    const { rows } = await server.admin.query('SELECT schemaname FROM pg_tables WHERE tablename = $1', [table]);
    expect(rows).toEqual([{ schemaname: 'public' }]);
  });

  it('can be used by a role with no more rights than the page demands', async () => {
    const [table, role] = [createTableName(), 'may little'];
    await openStore({ table }).read('key');
    await server.admin.query(`CREATE ROLE "${role}" LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC`);
    const store = openStore({ table, pool: createPool({ user: role }) });
    await expectAdvice(store.write('key', A, null), 'grant the privileges listed in docs/backends/postgres.md');
    await server.admin.query(`
      GRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO "${role}";
      GRANT USAGE ON SEQUENCE ${table}_version TO "${role}"`);
    const written = await store.write('key', A, null);
    expect(written.ok && (await store.write('key', B, written.version))).toMatchObject({ ok: true });
    await expectAdvice(
      openStore({ table: createTableName(), pool: createPool({ user: role }) }).read('key'),
      'Create the table in a migration',
    );
  });

  it.each(['', 'a"b', 'a;b', 'a.b.c', '1a', 'a b', 'a'.repeat(52), '.a', 'a.'])('cannot have the name %j', (table) => {
    expect(() => postgresTableSql(table)).toThrow(LockConfigError);
  });

  it('is rejected if it is not a table of locks', async () => {
    const table = createTableName();
    await server.admin.query(`CREATE TABLE ${table} (id serial)`);
    await expectAdvice(openStore({ table }).read('key'), 'the table was not made for locks');
  });
});
