import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { LOAD } from '../../support/suites/one-mode.js';

describeMongoDbConformance({ only: LOAD, standalone: false });
