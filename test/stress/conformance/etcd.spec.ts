import { describeEtcdConformance } from '../../support/suites/etcd-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

describeEtcdConformance(WITHOUT_LOAD);
