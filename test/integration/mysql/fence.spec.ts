import { describe } from '@jest/globals';
import { startMariaDb } from '../../support/mariadb-server.js';
import { testChangedFenceTables } from '../../support/suites/changed-fence-tables.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

describe('a fenced transaction on MariaDB', () => testFencedTransactions(startMariaDb));
describe('a changed table of fencing tokens on MariaDB', () => testChangedFenceTables(startMariaDb, 'mysql'));
