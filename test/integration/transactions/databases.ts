import { afterAll, beforeAll, describe } from '@jest/globals';
import { type Database } from '../../../sample/09-transactions/database.js';
import { openDatabase } from '../../../sample/09-transactions/open-database.js';
import { startMariaDb } from '../../support/mariadb-server.js';
import { startPostgres } from '../../support/postgres-server.js';

const DATABASES = [
  { name: 'PostgreSQL', start: startPostgres },
  { name: 'MariaDB', start: startMariaDb },
];

/** Describes tests for each database, on a server of their own. `database` and `url` return it while a test runs. */
export function describeDatabases(title: string, tests: (database: () => Database, url: () => string) => void): void {
  describe.each(DATABASES)(`${title} on $name`, ({ start }) => {
    let server: Awaited<ReturnType<typeof start>>;
    let database: Database;
    beforeAll(async () => {
      server = await start();
      database = openDatabase(server.url);
    });
    afterAll(async () => {
      await database?.close();
      await server?.stop();
    });
    tests(
      () => database,
      () => server.url,
    );
  });
}
