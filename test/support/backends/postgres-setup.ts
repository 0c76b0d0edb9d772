import { afterAll, beforeAll, jest } from '@jest/globals';
import type pg from 'pg';
import { PostgresStore } from '../../../lib/backends/postgres/postgres.store.js';
import type { PostgresBackendOptions } from '../../../lib/entries/postgres.js';
import { type PostgresServer, startPostgres } from '../servers/postgres-server.js';
import { COMMAND_TIMEOUT_MS } from '../time/fake-timeouts.js';
import { until } from '../time/until.js';
import { afterTest, closeAfterTest } from './store-setup.js';

export let server: PostgresServer;
beforeAll(async () => void (server = await startPostgres()));
afterAll(() => server.stop());

/** Returns the options of `pg` for the server. */
export function createOptions(config: pg.ClientConfig = {}): pg.ClientConfig {
  return { host: '127.0.0.1', port: server.port, user: 'postgres', database: 'postgres', ...config };
}

export function openStore(options: PostgresBackendOptions = {}): PostgresStore {
  const url = options.options === undefined ? server.url : undefined;
  return closeAfterTest(
    new PostgresStore({ url, createTable: true, commandTimeoutMs: COMMAND_TIMEOUT_MS, ...options }),
  );
}

/** Runs the statements in a transaction of another program, which stays open until the test ends it or is over. */
export async function inOpenTransaction(sql: string): Promise<pg.PoolClient> {
  const other = await server.admin.connect();
  afterTest(() => other.release(true));
  await other.query(`BEGIN; ${sql}`);
  return other;
}

/** Stops the timers of stores and pools until the end of the test. Call it before any of them is created. */
export function stopTimers(): void {
  // The timeouts of a pool read `performance.now`, so that clock must move together with the timers.
  jest.useFakeTimers({ doNotFake: ['Date', 'hrtime', 'nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'] });
  afterTest(() => jest.useRealTimers());
}

/** Returns how many statements wait for a lock of the server. */
export async function countBlocked(): Promise<number> {
  return (await server.admin.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount!;
}

export async function waitForBlocked(count: number): Promise<void> {
  await until(`${count} statements wait for a lock`, async () => (await countBlocked()) === count);
}
