import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';

/** These ports are below the range from which Linux and macOS choose the ports of other listeners and connections. */
const PORTS = { from: 20_000, to: 32_768 };
const MAX_ATTEMPTS = 100;

/**
 * Returns a free loopback port that no other test gets while this process lives. A program may therefore take seconds
 * to start listening, and a stopped server finds its port free again.
 */
export async function findFreePort(): Promise<number> {
  for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt += 1) {
    const port = randomInt(PORTS.from, PORTS.to);
    if ((await reserve(port)) && (await canListen(port))) return port;
  }
  throw new Error(`None of ${MAX_ATTEMPTS} ports was free.`);
}

/** Binds the UDP port with this number until the process ends. That excludes other tests, and leaves TCP free. */
function reserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref();
    socket.once('error', () => socket.close(() => resolve(false)));
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(true));
  });
}

function canListen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
