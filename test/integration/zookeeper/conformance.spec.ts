import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';
import { describeZooKeeperConformance, startSingleServer } from '../../support/suites/zookeeper-conformance.js';

// The cases of load run in load/zookeeper-conformance.spec.ts.
describeZooKeeperConformance('one server', startSingleServer, ONE_MODE_WITHOUT_LOAD);
