import { type AddressInfo, createServer } from 'node:net';

/**
 * Returns a loopback port that was free a moment ago. The caller must retry with another one if the port is taken
 * meanwhile. Linux gives odd ports to listeners and even ones to outgoing connections. So a client that keeps
 * reconnecting to a stopped server does not take its port.
 */
export function findFreePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer().once('error', reject);
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo;
      server.close(() => resolve(port));
    });
  });
}
