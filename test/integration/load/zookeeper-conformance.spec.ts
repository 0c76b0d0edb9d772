import { LOAD } from '../../support/suites/one-mode.js';
import { describeZooKeeperConformance, startSingleServer } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('one server', startSingleServer, LOAD);
