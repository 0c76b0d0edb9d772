import { startZooKeeperEnsemble } from '../../support/zookeeper-ensemble.js';
import { conformanceOnZooKeeper, DELETES_QUEUES_OFTEN } from '../../support/suites/zookeeper-conformance.js';

conformanceOnZooKeeper('an ensemble', async () => {
  // A busy machine must not cause an election.
  const config = { syncLimit: 50 };
  const ensemble = await startZooKeeperEnsemble({ config, properties: DELETES_QUEUES_OFTEN });
  return { servers: ensemble.servers, stop: () => ensemble.stop() };
});
