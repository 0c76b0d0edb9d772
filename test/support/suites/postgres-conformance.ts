import { afterAll, beforeAll, describe, it } from '@jest/globals';
import type pg from 'pg';
import { PostgresBackend } from '../../../lib/backends/postgres/index.js';
import { type ConformanceSelection, describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../conformance-process-args.js';
import { type PostgresServer, startPostgres } from '../postgres-server.js';

/** Runs the cases of a selection on PostgreSQL. The clients share one pool. */
export function describePostgresConformance(selection: ConformanceSelection, { poolSize = 100 } = {}): void {
  describe('PostgreSQL', () => {
    let server: PostgresServer;
    let pool: pg.Pool;
    beforeAll(async () => {
      server = await startPostgres();
      pool = server.pool({ max: poolSize });
    });
    afterAll(async () => {
      await pool.end();
      await server.stop();
    });

    describeBackendConformance(
      {
        name: 'compare-and-swap on PostgreSQL',
        connect: ({ commandTimeoutMs = 30_000 }) => new PostgresBackend({ pool, createTable: true, commandTimeoutMs }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'postgres', port: server.port }),
        countLeftovers: async () => {
          const { rows } = await server.admin.query<{ count: number }>(
            'SELECT count(*)::int AS count FROM nestjs_locks',
          );
          return rows[0]!.count;
        },
      },
      { it: it.concurrent, ...selection },
    );
  });
}
