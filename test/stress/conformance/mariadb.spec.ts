import { describeMysqlConformance } from '../../support/suites/mysql-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describeMysqlConformance('MariaDB', WITHOUT_LOAD);
