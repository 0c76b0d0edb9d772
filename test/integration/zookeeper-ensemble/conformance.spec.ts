import { startZooKeeperEnsemble } from '../../support/zookeeper-ensemble.js';
import { CONFORMANCE_SERVER, describeZooKeeperConformance } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('an ensemble', async () => {
  // A busy machine must not cause an election.
  const config = { ...CONFORMANCE_SERVER.config, syncLimit: 50 };
  const ensemble = await startZooKeeperEnsemble({ ...CONFORMANCE_SERVER, config });
  return { servers: ensemble.servers, stop: () => ensemble.stop() };
});
