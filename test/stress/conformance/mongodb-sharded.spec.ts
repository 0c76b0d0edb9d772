import { describeMongoDbConformance } from '../../support/suites/mongodb-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describeMongoDbConformance(WITHOUT_LOAD, 'sharded cluster');
