import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';

describeMongoDbConformance({ only: ONE_MODE_WITHOUT_LOAD, standalone: true });
