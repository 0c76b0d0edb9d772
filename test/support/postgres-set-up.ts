import { afterAll, beforeAll } from '@jest/globals';
import type pg from 'pg';
import { PostgresStore, type PostgresStoreOptions } from '../../lib/cas/postgres/index.js';
import { type PostgresServer, startPostgres } from './postgres-server.js';
import { afterTest, opened } from './store-set-up.js';

export let server: PostgresServer;
beforeAll(async () => void (server = await startPostgres()));
afterAll(() => server.stop());

/** Returns a pool of the application. */
export function pool(config: pg.PoolConfig = {}): pg.Pool {
  const made = server.pool(config);
  afterTest(() => made.end());
  return made;
}

export function open(options: Partial<PostgresStoreOptions> = {}): PostgresStore {
  const source = options.url === undefined ? { pool: options.pool ?? pool() } : {};
  return opened(new PostgresStore({ ...source, createTable: true, ...options }));
}

/** Runs the statements in a transaction of another program, which stays open until the test ends it or is over. */
export async function inOpenTransaction(sql: string): Promise<pg.PoolClient> {
  const other = await server.admin.connect();
  afterTest(() => other.release(true));
  await other.query(`BEGIN; ${sql}`);
  return other;
}
