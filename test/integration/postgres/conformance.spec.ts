import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';
import { describePostgresConformance } from '../../support/suites/postgres-conformance.js';

// The cases of load run in load/postgres-conformance.spec.ts.
describePostgresConformance({ only: ONE_MODE_WITHOUT_LOAD, poolSize: 100 });
