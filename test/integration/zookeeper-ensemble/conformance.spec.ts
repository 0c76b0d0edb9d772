import { startZooKeeperEnsemble } from '../../support/zookeeper-ensemble.js';
import { ONE_MODE_WITHOUT_LOAD } from '../../support/suites/one-mode.js';
import {
  CONFORMANCE_SERVER,
  describeZooKeeperConformance,
  type ZooKeeperTopology,
} from '../../support/suites/zookeeper-conformance.js';

const start = async (): Promise<ZooKeeperTopology> => {
  // A busy machine must not cause an election.
  const config = { ...CONFORMANCE_SERVER.config, syncLimit: 50 };
  const ensemble = await startZooKeeperEnsemble({ ...CONFORMANCE_SERVER, config });
  return { servers: ensemble.servers, stop: () => ensemble.stop() };
};

describeZooKeeperConformance('an ensemble', start, ONE_MODE_WITHOUT_LOAD);
