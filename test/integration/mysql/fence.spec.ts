import { describe } from '@jest/globals';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMySql } from '../../support/servers/mysql-server.js';
import { testChangedFenceTables } from '../../support/suites/changed-fence-tables.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

describe.each([
  { name: 'MySQL', start: startMySql },
  { name: 'MariaDB', start: startMariaDb },
])('$name', ({ start }) => {
  describe('a fenced transaction', () => testFencedTransactions(start));
  describe('a changed table of fencing tokens', () => testChangedFenceTables(start, 'mysql'));
});
