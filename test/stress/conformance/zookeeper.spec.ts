import { WITHOUT_LOAD } from '../../support/suites/selections.js';
import { describeZooKeeperConformance, startSingleServer } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('one server', startSingleServer, WITHOUT_LOAD);
