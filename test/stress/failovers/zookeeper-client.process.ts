// The plain driver runs in a process of its own, because a silent server can make it abort the process.
import { RawZooKeeperClient } from '../../support/backends/raw-zookeeper-client.js';

const client = await RawZooKeeperClient.connect(process.argv[2]!, 40_000);
process.on('disconnect', () => process.exit());
process.on('message', (id) => {
  client.write('/', '').then(
    () => process.send!(id),
    () => undefined,
  );
});
process.send!('connected');
