import { describe } from '@jest/globals';
import { startMariaDb } from '../../support/mariadb-server.js';
import { testFencedTransactions } from '../../support/suites/fenced-transactions.js';

describe('a fenced transaction on MariaDB', () => testFencedTransactions(startMariaDb));
