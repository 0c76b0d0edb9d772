import { WITHOUT_LOAD } from '../../support/suites/selections.js';
import { describeSqliteConformance } from '../../support/suites/sqlite-conformance.js';

describeSqliteConformance(import.meta.filename, WITHOUT_LOAD);
