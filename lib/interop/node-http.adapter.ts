/*
 * The private name of `node:http` that this package relies on. Node.js uses it in `closeIdleConnections()`.
 *
 * | Name                        | Used for                                                              |
 * | --------------------------- | --------------------------------------------------------------------- |
 * | `_httpMessage` of a socket  | finding the open responses at a shutdown, without a cost per request  |
 *
 * No lock depends on it. Without it, the drain would not wait for responses, and Nest would do so when it closes the
 * server.
 */
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

/** Returns the HTTP/1 response that a socket of a server has yet to send completely, if there is one. */
export function getOpenResponse(socket: Socket & { _httpMessage?: ServerResponse | null }): ServerResponse | undefined {
  return socket['_httpMessage'] ?? undefined;
}
