import { startZooKeeperServer } from '../../support/zookeeper-server.js';
import { conformanceOnZooKeeper, DELETES_QUEUES_OFTEN } from '../../support/suites/zookeeper-conformance.js';

conformanceOnZooKeeper('one server', async () => {
  const server = await startZooKeeperServer({ properties: DELETES_QUEUES_OFTEN });
  return { servers: [server], stop: () => server.stop() };
});
