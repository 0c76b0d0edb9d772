import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { CLAIMS } from '../../support/suites/selections.js';

describeMongoDbConformance(CLAIMS);
