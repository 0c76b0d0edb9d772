import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';
import { CLAIMS_AND_LOCKS } from '../../support/suites/selections.js';

describePostgresConformance(CLAIMS_AND_LOCKS);
