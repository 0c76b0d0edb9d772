import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { PostgresBackend } from '../../../lib/entries/postgres.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { type PostgresServer, startPostgres } from '../servers/postgres-server.js';

/** Runs the cases of a selection on PostgreSQL. */
export function describePostgresConformance(selection: FullSelection): void {
  describe('PostgreSQL', () => {
    let server: PostgresServer;
    beforeAll(async () => {
      // Many cases run at the same time, and each of their backends has its own connections.
      server = await startPostgres({ max_connections: 1_000 });
    });
    afterAll(() => server.stop());

    describeFullConformance(
      {
        name: 'compare-and-swap on PostgreSQL',
        connect: ({ commandTimeoutMs = 30_000 }) =>
          new PostgresBackend({ url: server.url, createTable: true, commandTimeoutMs }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'postgres', port: server.port }),
        countLeftovers: async () => {
          const { rows } = await server.admin.query<{ count: number }>(
            'SELECT count(*)::int AS count FROM nestjs_locked',
          );
          return rows[0]!.count;
        },
      },
      { it: it.concurrent, ...selection },
    );
  });
}
