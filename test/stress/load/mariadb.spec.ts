import { describeMysqlConformance } from '../../support/suites/mysql-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describeMysqlConformance('MariaDB', LOAD);
