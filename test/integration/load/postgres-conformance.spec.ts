import { LOAD } from '../../support/suites/one-mode.js';
import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';

// The pool has the default size of pg.
describePostgresConformance({ only: LOAD, poolSize: 10 });
