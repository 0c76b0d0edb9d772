import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { type SharedBackend } from './shared-backend.js';
import { startLocalServer } from './local-server.js';

/** The default is the path of Debian's package. */
const { ZOOKEEPER_CLASSPATH: classPath = '/usr/share/java/zookeeper.jar' } = process.env;

const zookeeper: SharedBackend = {
  hasServer: true,
  start() {
    const advice = 'install ZooKeeper (Debian: apt-get install zookeeper), or name one that runs with --url';
    return startLocalServer(advice, (port, folder) => {
      const file = join(folder, 'zoo.cfg');
      const settings = {
        dataDir: folder,
        clientPort: port,
        clientPortAddress: '127.0.0.1',
        'admin.enableServer': 'false',
      };
      const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}\n`);
      writeFileSync(file, lines.join(''));
      return {
        address: `127.0.0.1:${port}`,
        command: 'java',
        args: ['-Xmx256m', '-cp', classPath, 'org.apache.zookeeper.server.quorum.QuorumPeerMain', file],
        ping: () => ping(port),
      };
    });
  },
  connect: (address) => new ZooKeeperBackend({ connect: String(address), root: '/ticket-sale' }),
};
export default zookeeper;

async function ping(port: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  socket.setTimeout(1_000, () => socket.destroy());
  socket.write('srvr');
  const response = await text(socket);
  if (!response.includes('Zookeeper version')) throw new Error('the server is not ready yet');
}
