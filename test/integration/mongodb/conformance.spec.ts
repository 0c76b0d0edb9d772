import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/one-mode.js';

describeMongoDbConformance({ only: WITHOUT_LOAD, standalone: false });
