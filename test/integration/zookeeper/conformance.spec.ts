import { startZooKeeperServer } from '../../support/zookeeper-server.js';
import { CONFORMANCE_SERVER, conformanceOnZooKeeper } from '../../support/suites/zookeeper-conformance.js';

conformanceOnZooKeeper('one server', async () => {
  const server = await startZooKeeperServer(CONFORMANCE_SERVER);
  return { servers: [server], stop: () => server.stop() };
});
