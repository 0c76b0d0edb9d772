import { startZooKeeperServer } from '../../support/zookeeper-server.js';
import { CONFORMANCE_SERVER, describeZooKeeperConformance } from '../../support/suites/zookeeper-conformance.js';

describeZooKeeperConformance('one server', async () => {
  const server = await startZooKeeperServer(CONFORMANCE_SERVER);
  return { servers: [server], stop: () => server.stop() };
});
