import { describe } from '@jest/globals';
import { startPostgres } from '../../support/postgres-server.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

describe('a fenced transaction on PostgreSQL', () => testFencedTransactions(startPostgres));
