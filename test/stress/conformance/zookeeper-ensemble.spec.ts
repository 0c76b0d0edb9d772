import { WITHOUT_LOAD } from '../../support/suites/selections.js';
import { describeZooKeeperConformance, startEnsemble } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('an ensemble', startEnsemble, WITHOUT_LOAD);
