import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { CasBackend } from '../../../lib/entries/backend.js';
import { LockManager } from '../../../lib/core/index.js';
import { breakTheLock } from '../../../demo/break-the-lock/break-the-lock.js';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';
import { openStore, server } from '../../support/backends/postgres-setup.js';
import { A, afterTest, createTableName, closeAfterTest } from '../../support/backends/store-setup.js';
import { startPgbouncer } from '../../support/servers/pgbouncer.js';

describe('a connection of PostgreSQL', () => {
  it('is left as it is if it belongs to a pooler', async () => {
    const pooler = await startPgbouncer(server, 3);
    afterTest(() => pooler.stop());
    const store = openStore({ url: pooler.url, table: createTableName(), listen: false });
    for (let round = 0; round < 20; round += 1) {
      // One call after the other, so that each is a statement of its own, and several at the same time.
      const keys = Array.from({ length: 6 }, (_, index) => `key ${index}`);
      const write = async (key: string, index: number): Promise<void> => {
        await sleep(index % 3);
        const written = await store.write({ key, next: A, expected: null, notify: false });
        expect(
          written.ok && (await store.write({ key, next: null, expected: written.version, notify: false })),
        ).toMatchObject({ ok: true });
      };
      await Promise.all(keys.map(write));
    }
    const others = new pg.Pool({ connectionString: pooler.url, max: 6 });
    afterTest(() => others.end());
    const settings = await Promise.all(
      Array.from({ length: 6 }, () =>
        others.query('SELECT pg_sleep(0.05), current_setting($1) AS scans', ['enable_seqscan']),
      ),
    );
    expect(settings.map(({ rows }) => rows[0].scans)).toEqual(settings.map(() => 'on'));
  });
});

describe('callers behind a pooler in transaction mode', () => {
  it('hold a key one after the other although no notification arrives, and leave no advisory lock behind', async () => {
    const pooler = await startPgbouncer(server, 3);
    afterTest(() => pooler.stop());
    const processes = Array.from({ length: 2 }, () => {
      const backend = new CasBackend({ store: openStore({ url: pooler.url }) });
      return closeAfterTest(new LockManager({ backend, maxLocalHandOffs: 0, leaseMs: 60_000, waitMs: 120_000 }));
    });
    let sum = 0;
    const add = async (): Promise<void> => {
      const now = sum;
      await sleep(1);
      sum = now + 1;
    };
    // Without notifications and without polling, each of these would wait for a third of a lease.
    const callers = processes.flatMap((locks) => Array.from({ length: 20 }, () => locks.run('busy', add)));
    await Promise.all(callers);
    expect(sum).toBe(40);
    const advisory = await server.admin.query(`SELECT FROM pg_locks WHERE locktype = 'advisory'`);
    expect(advisory.rowCount).toBe(0);
  });
});

describe('a fenced transaction on PostgreSQL', () => {
  it('loses no update behind PgBouncer in transaction mode', async () => {
    const pooler = await startPgbouncer(server, 3);
    afterTest(() => pooler.stop());
    const database = closeAfterTest(openDatabase(pooler.url));
    const { lost, committed } = await breakTheLock(database, 'READ COMMITTED', 'fence', 60);
    expect(lost).toBe(0);
    expect(committed).toBeGreaterThan(0);
  });
});
