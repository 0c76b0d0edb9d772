import { CLAIMS } from '../../support/suites/selections.js';
import { describeSqliteConformance } from '../../support/suites/sqlite-conformance.js';

describeSqliteConformance(import.meta.filename, CLAIMS);
