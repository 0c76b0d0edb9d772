import { describeMysqlConformance } from '../../support/suites/mysql-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describeMysqlConformance('MySQL', WITHOUT_LOAD);
