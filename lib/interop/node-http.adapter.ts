/*
 * The private names of `node:http` that this package relies on. Node.js uses both in `closeIdleConnections()`.
 *
 * | Name                                | Used for                                                              |
 * | ----------------------------------- | --------------------------------------------------------------------- |
 * | `_httpMessage` of a socket          | finding the open responses at a shutdown, without a cost per request  |
 * | a write to `finished` of a response | keeping its connection open until it is sent (see `HttpDrainer`)      |
 *
 * No lock depends on them. Without the first, the drain would not wait for responses, and Nest would do so when it
 * closes the server. Without the second, a shutdown would cut off a slow download.
 */
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

/** Returns the HTTP/1 response that a socket of a server has yet to send completely, if there is one. */
export function getOpenResponse(socket: Socket & { _httpMessage?: ServerResponse | null }): ServerResponse | undefined {
  return socket['_httpMessage'] ?? undefined;
}
