import { describeEtcdConformance } from '../../support/suites/etcd-conformance.js';
import { CLAIMS } from '../../support/suites/selections.js';

describeEtcdConformance(CLAIMS);
