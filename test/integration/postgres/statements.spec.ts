import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { LockManager } from '../../../lib/core/index.js';
import { CasBackend } from '../../../lib/entries/backend.js';
import { prepareConcurrentRequests } from '../../support/backends/concurrent-requests.js';
import { inOpenTransaction, openStore, waitForBlocked } from '../../support/backends/postgres-setup.js';
import { afterTest, closeAfterTest } from '../../support/backends/store-setup.js';
import { ROOT } from '../../support/repository/source.js';
import { until } from '../../support/time/until.js';

it('sends at most 0.2 statements for each of many concurrent HTTP requests', async () => {
  const requestCount = 64;
  const sendRequests = await prepareConcurrentRequests(new CasBackend({ store: openStore() }), requestCount);
  const query = jest.spyOn(pg.Client.prototype, 'query');
  afterTest(() => query.mockRestore());
  await sendRequests();
  expect(query.mock.calls.length).toBeGreaterThanOrEqual(2);
  expect(query.mock.calls.length).toBeLessThanOrEqual(0.2 * requestCount);
});

it('passes on a busy key with fewer writes if it has the maxConnections of docs/backends/postgres.md', async () => {
  const page = readFileSync(join(ROOT, 'docs/backends/postgres.md'), 'utf8');
  const advised = Number(/set `maxConnections: (\d+)`/.exec(page)![1]);

  expect(await countWritesOfRelease(advised)).toBe(1);
  expect(await countWritesOfRelease(undefined)).toBeGreaterThan(1);
});

/** Releases a key for which another replica waits, while the write of another key is in flight. */
async function countWritesOfRelease(maxConnections: number | undefined): Promise<number> {
  const [store, otherStore] = [openStore({ maxConnections }), openStore()];
  const options = { leaseMs: 600_000, waitMs: 600_000, backendTimeoutMs: 600_000, diagnostics: false };
  const locks = closeAfterTest(new LockManager({ backend: new CasBackend({ store }), ...options }));
  const others = closeAfterTest(new LockManager({ backend: new CasBackend({ store: otherStore }), ...options }));
  const [busy, beside] = [await locks.acquire('busy'), await locks.acquire('beside')];
  const waiting = others.run('busy', () => undefined);
  await until('the other replica waits', async () => (await others.inspect('busy')).waiters.length === 1);
  const blocker = await inOpenTransaction(`SELECT FROM nestjs_locked WHERE key = 'beside' FOR UPDATE`);
  const besideReleased = beside.release();
  await waitForBlocked(1);
  const [edit, write, writeBatch] = [
    jest.spyOn(store, 'edit'),
    jest.spyOn(store, 'write'),
    jest.spyOn(store, 'writeBatch'),
  ];

  await busy.release();

  const writes = [...edit.mock.calls, ...write.mock.calls, ...writeBatch.mock.calls].flat(2);
  await blocker.query('ROLLBACK');
  await Promise.all([besideReleased, waiting]);
  return writes.filter(({ key }) => key === 'busy').length;
}
