import { describeMysqlConformance } from '../../support/suites/mysql-conformance.js';
import { CLAIMS } from '../../support/suites/selections.js';

describeMysqlConformance('MySQL', CLAIMS);
