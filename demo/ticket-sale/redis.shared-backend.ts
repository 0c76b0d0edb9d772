import { Redis } from 'ioredis';
import { RedisBackend } from 'nestjs-locked/redis';
import { type SharedBackend } from './shared-backend.js';
import { startLocalServer } from './local-server.js';

const redis: SharedBackend = {
  hasServer: true,
  start() {
    const advice = 'install redis-server (Debian: apt-get install redis-server), or name one that runs with --url';
    return startLocalServer(advice, (port, folder) => {
      const settings = { port, bind: '127.0.0.1', dir: folder, save: '', appendonly: 'no' };
      const url = `redis://127.0.0.1:${port}`;
      return {
        address: url,
        command: 'redis-server',
        args: Object.entries(settings).flatMap(([name, value]) => [`--${name}`, String(value)]),
        ping: () => ping(url),
      };
    });
  },
  connect: (url) => new RedisBackend({ url: String(url), prefix: 'ticket-sale' }),
};
export default redis;

async function ping(url: string): Promise<void> {
  const client = new Redis(url, { retryStrategy: () => null, connectTimeout: 1_000, maxRetriesPerRequest: 0 });
  client.on('error', () => undefined);
  try {
    await client.ping();
  } finally {
    client.disconnect();
  }
}
