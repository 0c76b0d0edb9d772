import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describePostgresConformance(LOAD);
