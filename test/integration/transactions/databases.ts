import { describe } from '@jest/globals';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { useDatabase } from '../../support/servers/use-database.js';

const DATABASES = [
  { name: 'PostgreSQL', start: startPostgres },
  { name: 'MariaDB', start: startMariaDb },
];

/** Describes tests for each database, on a server of their own. `database` and `url` return it while a test runs. */
export function describeDatabases(title: string, tests: (database: () => Database, url: () => string) => void): void {
  describe.each(DATABASES)(`${title} on $name`, ({ start }) => {
    const { database, url } = useDatabase(start);
    tests(database, url);
  });
}
