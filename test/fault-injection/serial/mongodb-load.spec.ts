import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { LOAD } from '../../support/suites/one-mode.js';

// This spec runs alone. The backend makes the server wait for its disk on every request, and the load cases give a
// request only 1.5 seconds, which is too little while other specs are using the disk and the processors.
describeMongoDbConformance({ only: LOAD, standalone: false });
