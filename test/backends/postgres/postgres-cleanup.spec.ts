import { describe, expect, it } from '@jest/globals';
import { CasBackend } from '../../../lib/entries/backend.js';
import { postgresTableSql } from '../../../lib/entries/postgres.js';
import type { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import { createWrite, getVersion } from '../../../lib/testing/conformance/store/store-calls.js';
import { inOpenTransaction, openStore, server } from '../../support/backends/postgres-setup.js';
import {
  A,
  B,
  closeAfterTest,
  createTableName,
  getWrittenVersion,
  listKeys,
} from '../../support/backends/store-setup.js';
import { until } from '../../support/time/until.js';
import { VirtualClock } from '../../support/time/virtual-clock.js';

const HOUR_MS = 3_600_000;
const PAST = `now() - interval '1 second'`;
const FUTURE = `now() + interval '1 hour'`;

async function createTable(): Promise<{ readonly table: string; readonly store: PostgresStore }> {
  const table = createTableName();
  await server.admin.query(`${postgresTableSql(table)}; ALTER TABLE ${table} SET (autovacuum_enabled = off)`);
  return { table, store: openStore({ table }) };
}

/** Inserts rows whose keys are the prefix and a number from 1. */
async function insertRows(table: string, prefix: string, count: number, expirySql: string): Promise<void> {
  await server.admin.query(`INSERT INTO ${table} (key, value, version, expires_at)
    SELECT ('${prefix}' || n)::bytea, 'a', n, ${expirySql} FROM generate_series(1, ${count}) AS n`);
}

describe('the expiry of a row', () => {
  it.each([
    ['single writes', false],
    ['batches', true],
  ])('is twice the lifetime and five minutes after its last write, or never: %s', async (_name, isBatched) => {
    const { table, store } = await createTable();
    let versions: readonly bigint[] = [];
    // The first round inserts the rows, and the others update them.
    for (const lifetimes of [
      [1, HOUR_MS, undefined, Number.MAX_SAFE_INTEGER],
      [24 * HOUR_MS, undefined, 1_500, Infinity],
      [1, HOUR_MS, undefined, 1],
    ]) {
      const writes = lifetimes.map((claimLifetimeMs, index) => ({
        ...createWrite(`key ${index}`, A, versions[index] ?? null),
        claimLifetimeMs,
      }));
      const results = isBatched
        ? await store.writeBatch(writes)
        : await Promise.all(
            writes.map((each) =>
              store.write({
                key: each.key,
                next: A,
                expected: each.expected,
                notify: false,
                claimLifetimeMs: each.claimLifetimeMs,
              }),
            ),
          );
      versions = results.map(getVersion);
      const { rows } = await server.admin.query<{ ms: number | null }>(
        `SELECT (extract(epoch FROM expires_at - written_at) * 1000)::float8 AS ms FROM ${table} ORDER BY key`,
      );
      for (const [index, lifetimeMs = Infinity] of lifetimes.entries()) {
        const { ms } = rows[index]!;
        if (lifetimeMs >= Number.MAX_SAFE_INTEGER) expect(ms).toBeNull();
        else {
          expect(ms).toBeGreaterThanOrEqual(2 * lifetimeMs + 300_000);
          expect(ms).toBeLessThan(2 * lifetimeMs + 420_000);
        }
      }
    }
  });
});

describe('deleteExpired', () => {
  it('deletes nothing from a table that was not made for locks', async () => {
    const { table, store } = await createTable();
    await insertRows(table, 'session', 1, PAST);
    await server.admin.query(`ALTER TABLE ${table} DROP COLUMN written_at`);
    await expect(store.deleteExpired()).rejects.toThrow('the table was not made for locks');
    expect(await listKeys(store, '')).toEqual(['session1']);
  });

  it('deletes only expired rows, a page at a time', async () => {
    const { table, store } = await createTable();
    await insertRows(table, 'expired', 300, PAST);
    await insertRows(table, 'live', 1, FUTURE);
    await insertRows(table, 'permanent', 1, 'NULL');
    expect(await store.deleteExpired()).toBe(true);
    expect(await listKeys(store, 'expired')).toHaveLength(300 - 256);
    expect(await store.deleteExpired()).toBe(false);
    expect(await listKeys(store, '')).toEqual(['live1', 'permanent1']);
  });

  it('skips a row that is being written, and a key whose advisory lock is taken', async () => {
    const { table, store } = await createTable();
    await insertRows(table, 'key', 3, PAST);
    const lockId = `hashtextextended('nestjs-locked "public"."${table}" ' || encode('key2', 'hex'), 0)`;
    const other = await inOpenTransaction(`UPDATE ${table} SET expires_at = ${FUTURE} WHERE key = 'key1';
      SELECT pg_advisory_xact_lock(${lockId})`);
    await store.deleteExpired();
    expect(await listKeys(store, '')).toEqual(['key1', 'key2']);
    await other.query('COMMIT');
    await store.deleteExpired();
    expect(await listKeys(store, '')).toEqual(['key1']);
  });

  it('deletes nothing while another process does that', async () => {
    const { table, store } = await createTable();
    await insertRows(table, 'key', 1, PAST);
    await inOpenTransaction(
      `SELECT pg_advisory_xact_lock(hashtextextended('nestjs-locked cleanup "public"."${table}"', 0))`,
    );
    expect(await store.deleteExpired()).toBe(false);
    expect(await listKeys(store, '')).toEqual(['key1']);
  });

  it.each(['SELECT', 'ANALYZE'])('reads no live rows, and only one page of expired ones, after %s', async (sql) => {
    const { table, store } = await createTable();
    await insertRows(table, 'live', 5_000, FUTURE);
    await server.admin.query(sql);
    await insertRows(table, 'expired', 2_000, PAST);
    await store.deleteExpired();
    // A connection reports its statistics when it ends, at the latest.
    await store.close();
    const counts = `SELECT (seq_tup_read + idx_tup_fetch)::int AS read FROM pg_stat_user_tables
      WHERE relname = $1 AND n_tup_del = 256`;
    const { read } = await until(
      'the server has counted',
      async () => (await server.admin.query(counts, [table])).rows[0],
    );
    expect(read).toBeLessThanOrEqual(3 * 256);
  });

  it('does not let the versions of a key start again', async () => {
    const { table, store } = await createTable();
    const before = await getWrittenVersion(
      store.write({ key: 'key', next: A, expected: null, notify: false, claimLifetimeMs: 1 }),
    );
    await server.admin.query(`UPDATE ${table} SET expires_at = ${PAST}`);
    await store.deleteExpired();
    expect(await store.write(createWrite('key', B, before, true))).toEqual({ ok: false, current: null });
    expect(await getWrittenVersion(store.write(createWrite('key', B, null, true)))).toBeGreaterThan(before);
  });

  it('is called by a backend in use, which keeps its own reservation', async () => {
    const { table, store } = await createTable();
    await insertRows(table, 'expired', 300, PAST);
    const clock = new VirtualClock();
    const backend = closeAfterTest(new CasBackend({ store }, { clock }));
    const reserve = async (key: string): Promise<void> => {
      let isDone = false;
      const reserving = backend
        .updateReservation({ type: 'reserve', key, id: 'id', owner: 'ann', ttlMs: HOUR_MS })
        .finally(() => (isDone = true));
      await until('it is reserved', () => clock.advance(0).then(() => isDone));
      await reserving;
    };
    await reserve('early');
    await clock.advance(60_000);
    await reserve('late');
    await until('the expired rows are deleted', async () => {
      await clock.advance(0);
      return (await listKeys(store, 'expired')).length === 0;
    });
    expect(await listKeys(store, '')).toEqual(['early', 'late']);
  });
});
