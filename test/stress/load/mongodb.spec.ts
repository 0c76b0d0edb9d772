import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describeMongoDbConformance(LOAD);
