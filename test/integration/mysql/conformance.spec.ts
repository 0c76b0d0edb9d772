import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { type Connection, createConnection, type RowDataPacket } from 'mysql2/promise';
import { MysqlBackend } from '../../../lib/backends/mysql/index.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../../support/conformance-process-args.js';
import { type MariaDbServer, startMariaDb } from '../../support/mariadb-server.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';

describe('MariaDB', () => {
  let server: MariaDbServer;
  let admin: Connection;
  beforeAll(async () => {
    server = await startMariaDb();
    admin = await createConnection(server.url);
  });
  afterAll(async () => {
    await admin.end();
    await server.stop();
  });

  describeBackendConformance(
    {
      name: 'compare-and-swap on MariaDB',
      connect: ({ commandTimeoutMs }) => new MysqlBackend({ url: server.url, createTable: true, commandTimeoutMs }),
      getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'mysql', port: server.port }),
      countLeftovers: async () => {
        const [rows] = await admin.query<RowDataPacket[]>(
          'SELECT count(*) AS count FROM nestjs_locks WHERE value IS NOT NULL',
        );
        return Number(rows[0]!['count']);
      },
      skip: [{ test: /is notified/, reason: 'the server cannot notify its clients' }],
    },
    { it: it.concurrent, only: ONE_MODE },
  );
});
