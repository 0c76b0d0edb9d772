import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

// The pool has the default size of pg.
describePostgresConformance(LOAD, { poolSize: 10 });
