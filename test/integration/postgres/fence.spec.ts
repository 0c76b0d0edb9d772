import { describe } from '@jest/globals';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { testChangedFenceTables } from '../../support/suites/changed-fence-tables.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

describe('a fenced transaction on PostgreSQL', () => testFencedTransactions(startPostgres));
describe('a changed table of fencing tokens on PostgreSQL', () => testChangedFenceTables(startPostgres, 'postgres'));
