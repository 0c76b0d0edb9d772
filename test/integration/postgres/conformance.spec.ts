import { afterAll, beforeAll, describe, it } from '@jest/globals';
import type pg from 'pg';
import { PostgresBackend } from '../../../lib/backends/postgres/index.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { type PostgresServer, startPostgres } from '../../support/postgres-server.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';

describe('PostgreSQL', () => {
  let server: PostgresServer;
  let pool: pg.Pool;
  beforeAll(async () => {
    server = await startPostgres();
    pool = server.pool({ max: 100 });
  });
  afterAll(async () => {
    await pool.end();
    await server.stop();
  });

  describeBackendConformance(
    {
      name: 'compare-and-swap on PostgreSQL',
      connect: () => new PostgresBackend({ pool, createTable: true, commandTimeoutMs: 30_000 }),
      countLeftovers: async () => {
        const { rows } = await server.admin.query<{ count: number }>('SELECT count(*)::int AS count FROM nestjs_locks');
        return rows[0]!.count;
      },
    },
    { it: it.concurrent, only: ONE_MODE },
  );
});
