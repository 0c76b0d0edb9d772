import { type Protocol, TcpProxy } from './tcp-proxy.js';

/** Starts a proxy for a Redis server. Its messages are whole requests, replies and pushes. */
export function startRedisProxy(server: { readonly port: number }): Promise<TcpProxy> {
  return TcpProxy.start(server.port, resp);
}

/** Matches requests with a call that has one of the letters, as `calls.lua.ts` explains them. */
export function matchCalls(letters: string): (request: Buffer) => boolean {
  const verbs = new RegExp(`\\r\\n[jtxJTrwp]*[${letters}][jtxJTrwp]*\\r\\n`);
  return (request) => verbs.test(request.toString('latin1'));
}

/** Returns whether the message is a published message for a subscriber. */
function isPush(message: Buffer): boolean {
  return /^[>*]\d+\r\n\$\d+\r\n[ps]?message\r\n/.test(message.toString('latin1', 0, 40));
}

const resp: Protocol = {
  findEndOfMessage: (bytes) => findEndOfValue(bytes, 0),
  isReply: (message) => !isPush(message),
};

/** Returns the end of the RESP 2 or 3 value that begins at `start`, or undefined if it is not complete. */
function findEndOfValue(bytes: Buffer, start: number): number | undefined {
  const line = bytes.indexOf('\r\n', start);
  if (line === -1) return undefined;
  let end: number | undefined = line + 2;
  const type = String.fromCharCode(bytes[start]!);
  const size = Number(bytes.toString('latin1', start + 1, line));
  if ('$=!'.includes(type) && size >= 0) end += size + 2;
  // A map has two values for each entry. Attributes are followed by the value that they describe.
  const values = '*~>'.includes(type) ? size : '%|'.includes(type) ? size * 2 + (type === '|' ? 1 : 0) : 0;
  for (let index = 0; index < values && end !== undefined; index += 1) end = findEndOfValue(bytes, end);
  return end !== undefined && end <= bytes.length ? end : undefined;
}
