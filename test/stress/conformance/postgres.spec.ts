import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describePostgresConformance(WITHOUT_LOAD);
