import { describe } from '@jest/globals';
import { type MySqlServer, startMySql } from '../../support/servers/mysql-server.js';
import { testChangedFenceTables } from '../../support/suites/changed-fence-tables.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

/** Starts MySQL 5.7, which accepts CHECK constraints and ignores them, as Aurora 2 does. */
const start = (): Promise<MySqlServer> => startMySql('5.7.20');

describe('a fenced transaction on MySQL 5.7', () => testFencedTransactions(start));
describe('a changed table of fencing tokens on MySQL 5.7', () => testChangedFenceTables(start, 'mysql'));
