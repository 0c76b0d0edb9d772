import { EtcdBackend } from 'nestjs-locked/etcd';
import { type SharedBackend } from './shared-backend.js';
import { findFreePort, startLocalServer } from './local-server.js';

const etcd: SharedBackend = {
  hasServer: true,
  start() {
    const advice = 'install etcd (Debian: apt-get install etcd-server), or name one that runs with --url';
    return startLocalServer(advice, async (port, folder) => {
      const url = `http://127.0.0.1:${port}`;
      const peer = `http://127.0.0.1:${await findFreePort()}`;
      const settings = {
        'data-dir': folder,
        'listen-client-urls': url,
        'advertise-client-urls': url,
        'listen-peer-urls': peer,
        'initial-advertise-peer-urls': peer,
        'initial-cluster': `default=${peer}`,
      };
      return {
        address: url,
        command: 'etcd',
        args: Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
        ping: () => new EtcdBackend({ url, commandTimeoutMs: 1_000 }).inspect('a'),
      };
    });
  },
  connect: (url) => new EtcdBackend({ url: String(url), prefix: 'ticket-sale/' }),
};
export default etcd;
