import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { type Connection, createConnection, type RowDataPacket } from 'mysql2/promise';
import { MysqlBackend } from '../../../lib/entries/mysql.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { type MariaDbServer, startMariaDb } from '../servers/mariadb-server.js';
import { type MySqlServer, startMySql } from '../servers/mysql-server.js';

/** Runs the cases of a selection on MySQL or on MariaDB. */
export function describeMysqlConformance(name: 'MySQL' | 'MariaDB', selection: FullSelection): void {
  describe(name, () => {
    let server: MySqlServer | MariaDbServer;
    let admin: Connection;
    beforeAll(async () => {
      server = await (name === 'MySQL' ? startMySql() : startMariaDb());
      admin = await createConnection(server.url);
    });
    afterAll(async () => {
      await admin.end();
      await server.stop();
    });

    describeFullConformance(
      {
        name: `compare-and-swap on ${name}`,
        connect: ({ commandTimeoutMs = 30_000 }) =>
          new MysqlBackend({ url: server.url, createTable: true, commandTimeoutMs }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'mysql', port: server.port }),
        countLeftovers: async () => {
          const [rows] = await admin.query<RowDataPacket[]>(
            'SELECT count(*) AS count FROM nestjs_locked WHERE value IS NOT NULL',
          );
          return Number(rows[0]!['count']);
        },
        skip: [{ test: 'notifications', reason: 'the server cannot notify its clients' }],
      },
      { it: it.concurrent, ...selection },
    );
  });
}
