import { describeEtcdConformance } from '../../support/suites/etcd-conformance.js';
import { LOAD } from '../../support/suites/selections.js';

describeEtcdConformance(LOAD);
