import { CLAIMS_AND_LOCKS } from '../../support/suites/selections.js';
import { describeZooKeeperConformance, startSingleServer } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('one server', startSingleServer, CLAIMS_AND_LOCKS);
