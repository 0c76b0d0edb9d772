import { type Protocol, TcpProxy } from './tcp-proxy.js';

/** Starts a proxy for a ZooKeeper server. Its messages are whole requests, replies and events. */
export function startZooKeeperProxy(server: { readonly port: number }): Promise<TcpProxy> {
  return TcpProxy.start(server.port, jute);
}

export const OPERATION = {
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  sync: 9,
  ping: 11,
  getChildren2: 12,
  container: 19,
};

/** Returns the operation of a request, or undefined for the handshake. */
export function readOperation(request: Buffer): number | undefined {
  // A handshake has the protocol version 0 where other requests have their number, which is never 0.
  return request.readInt32BE(4) === 0 ? undefined : request.readInt32BE(8);
}

/** Events of watches have the number -1. */
const jute: Protocol = {
  findEndOfMessage: (bytes) => {
    if (bytes.length < 4) return undefined;
    const end = 4 + bytes.readInt32BE(0);
    return end <= bytes.length ? end : undefined;
  },
  isReply: (message) => message.readInt32BE(4) !== -1,
};
