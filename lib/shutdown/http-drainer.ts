import type { IncomingMessage, Server as HttpServer, ServerResponse } from 'node:http';
import type { Http2ServerResponse, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { Server, type Socket } from 'node:net';
// This clock and these timers stay real when a test of the application fakes the global ones.
import { performance } from 'node:perf_hooks';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { getOpenResponse } from '../interop/node-http.adapter.js';
import { isSocketIoPoll } from '../interop/websockets.adapter.js';
import { TransientMap } from '../utils/transient-map.js';

type Response = ServerResponse | Http2ServerResponse;

interface OpenRequest {
  readonly method: string;
  readonly url: string;
  readonly response: ServerResponse | ServerHttp2Stream;
}

export interface DrainOptions {
  /**
   * How long idle connections stay open for another request, in milliseconds. The response to that request has the
   * header `Connection: close`.
   */
  readonly nextRequestMs?: number;
  /** Whether an idle server frees its port synchronously, instead of looking for new connections first. */
  readonly freesIdlePort?: boolean;
}

/**
 * During a drain, idle connections are closed when no request has arrived for this many milliseconds. Closing a
 * connection resets a request that is sent at the same moment, and requests often come in bursts, so the drainer waits
 * for a gap.
 */
const IDLE_TIMEOUT_MS = 100;
/** How long a new connection may stay open before its first request. Browsers open connections in advance. */
const FIRST_REQUEST_TIMEOUT_MS = 1_000;
/** The drainer polls for new connections. The server stops listening when this many polls in a row have found none. */
const REQUIRED_EMPTY_POLLS = 5;
/** After this many milliseconds, the drainer stops waiting for a gap between new connections. */
const ACCEPT_TIMEOUT_MS = 1_000;
/** How many connections the operating system queues for a server, with the default `backlog` of Node.js. */
const MAX_QUEUED_CONNECTIONS = 512;
const POLL_INTERVAL_MS = 5;
/** A server that has accepted this many connections within a second is not idle, even between two requests. */
const BUSY_CONNECTIONS_PER_SECOND = 10;

/**
 * The open connections of a server. Closed sockets are removed when new ones arrive, and not by a `close` listener. A
 * listener on each long-lived socket changes where V8 allocates objects, so that finished requests are promoted to the
 * old generation (docs/adr/0004).
 */
class OpenSockets {
  private sockets: Socket[] = [];
  private cleanupSize = 0;

  add(socket: Socket): void {
    if (this.sockets.push(socket) > this.cleanupSize) this.cleanupSize = 2 * this.values().length;
  }

  values(): readonly Socket[] {
    this.sockets = this.sockets.filter(({ destroyed }) => !destroyed);
    return this.sockets;
  }
}

/**
 * Drains an HTTP server without dropping a request. The server stops accepting connections, responds to all requests on
 * its open connections, and signals to the clients that they should close those connections.
 *
 * Nest itself closes the server only later in the shutdown. Without the drainer, clients would keep sending requests on
 * open connections.
 */
export class HttpDrainer {
  private readonly sockets = new OpenSockets();
  private readonly sessions = new TransientMap<ServerHttp2Session, ServerHttp2Session>();
  private readonly streams = new TransientMap<ServerHttp2Stream, OpenRequest>();
  /** When the most recent connections were accepted, the oldest first. */
  private readonly acceptTimes: number[] = [];
  /** The time at which idle connections are closed. A new request may postpone this deadline. */
  private idleDeadline = 0;

  /** @param now Returns the monotonic time in milliseconds. */
  constructor(
    private readonly server: Server & Partial<Pick<HttpServer, 'closeIdleConnections'>>,
    private readonly now = (): number => performance.now(),
  ) {
    // Until the drain, nothing runs for an HTTP/1 request. With TLS, the response belongs to the second socket.
    server.on('connection', (socket: Socket) => {
      this.sockets.add(socket);
      if (this.acceptTimes.push(this.now()) > BUSY_CONNECTIONS_PER_SECOND) this.acceptTimes.shift();
    });
    server.on('secureConnection', (socket: Socket) => this.sockets.add(socket));
    server.on('session', (session: ServerHttp2Session) => {
      trackUntilClosed(this.sessions, session, session);
      session.on('stream', (stream, { ':method': method = '', ':path': url = '' }) =>
        trackUntilClosed(this.streams, stream, { method, url, response: stream }),
      );
    });
  }

  /**
   * Drains the server. Resolves when all requests have received their responses, or when `signal` aborts. Does not wait
   * for the end of streamed responses, or for the long polls of Socket.IO.
   *
   * @returns The method and the path of each request without a response. The query is left out, as it may be secret.
   */
  async drain(
    signal: AbortSignal,
    { nextRequestMs = IDLE_TIMEOUT_MS, freesIdlePort }: DrainOptions = {},
  ): Promise<string[]> {
    if (!this.server.listening) return [];
    this.protectUnsentResponses();
    if (!(freesIdlePort && this.isIdle())) await this.acceptPendingConnections(signal);
    // Prepend the listener, because the listener of the application may respond synchronously.
    this.server.prependListener('request', (_request: unknown, response: Response) => {
      this.idleDeadline = Math.max(this.idleDeadline, this.now() + IDLE_TIMEOUT_MS);
      setConnectionCloseHeader(response);
    });
    // Use `close` of net.Server, because `close` of http.Server also closes idle connections immediately.
    Server.prototype.close.call(this.server);
    for (const response of this.getOpenResponses()) {
      // After this header, an early response would reset a client that is still uploading.
      if (response.req.complete) setConnectionCloseHeader(response);
      else response.req.prependOnceListener('end', () => setConnectionCloseHeader(response));
    }
    // GOAWAY stops an HTTP/2 client from opening streams. It carries the highest possible stream ID, so that the
    // streams in flight are still served.
    for (const session of this.sessions.values()) if (!session.destroyed) session.goaway(0, 2 ** 31 - 1);
    let polledAt = this.now();
    this.idleDeadline = polledAt + nextRequestMs;
    while (!signal.aborted && this.hasPendingRequests(polledAt)) {
      polledAt = await this.waitForNextPoll();
      // Close idle connections before the last response is sent, because that response may trigger new requests on
      // them.
      if (polledAt >= this.idleDeadline) this.server.closeIdleConnections?.();
    }
    for (const session of this.sessions.values()) session.close();
    this.server.closeIdleConnections?.();
    // Node.js does not treat unused connections as idle, and would wait for their first request.
    for (const socket of this.sockets.values()) if (isUnused(socket)) socket.destroy();
    const unanswered = this.getRequestsInProgress().filter(({ response }) => !response.headersSent);
    return unanswered.map(({ method, url }) => `${method} ${url.split('?')[0]}`);
  }

  private isIdle(): boolean {
    const recentCount = this.acceptTimes.filter((time) => this.now() - time < 1_000).length;
    if (recentCount === BUSY_CONNECTIONS_PER_SECOND) return false;
    return this.getRequestsInProgress().length === 0 && !this.sockets.values().some(isUnused);
  }

  private getOpenResponses(): ServerResponse[] {
    return this.sockets.values().flatMap((socket) => getOpenResponse(socket) ?? []);
  }

  /** A long poll of Socket.IO, and a request whose response is being streamed, do not count as in progress. */
  private getRequestsInProgress(): OpenRequest[] {
    const requests = this.getOpenResponses().map((response) => {
      // Express removes the path of a mounted router from `url`.
      const { method = '', url = '', originalUrl = url }: IncomingMessage & { originalUrl?: string } = response.req;
      return { method, url: originalUrl, response };
    });
    return [...requests, ...this.streams.values()].filter(
      ({ method, url, response }) => shouldWaitForResponse(response) && !isSocketIoPoll(method, url),
    );
  }

  /** Returns whether a request is in progress, or may still arrive on an open connection. */
  private hasPendingRequests(polledAt: number): boolean {
    if (this.getRequestsInProgress().length > 0) return true;
    const sockets = this.sockets.values();
    const waitMs = sockets.some(isUnused) ? FIRST_REQUEST_TIMEOUT_MS : 0;
    return sockets.length > 0 && polledAt < this.idleDeadline + waitMs;
  }

  /**
   * Makes `closeIdleConnections` skip a response that has ended since the drain began, but is still being sent.
   * Node.js takes such a connection for idle, and calls that method itself when Nest closes the server. Without a
   * drain, that call would have come before the end of the response, and the client would get all of it.
   */
  private protectUnsentResponses(): void {
    const { server } = this;
    // An HTTP/2 server may not have this method.
    const closeIdleConnections = server.closeIdleConnections?.bind(server);
    if (closeIdleConnections === undefined) return;
    const endedEarlier = new WeakSet(this.getOpenResponses().filter(({ finished }) => finished));
    server.closeIdleConnections = () => {
      const unsent = this.getOpenResponses().filter((response) => response.finished && !endedEarlier.has(response));
      for (const response of unsent) response.finished = false;
      closeIdleConnections();
      for (const response of unsent) response.finished = true;
    };
  }

  /**
   * Waits until no new connections arrive, or for `ACCEPT_TIMEOUT_MS`, and then accepts the connections that are still
   * queued. Closing a server resets the connections that the operating system has accepted but Node.js has not. Clients
   * open many connections at once, and Node.js accepts only one in each turn of the event loop.
   */
  private async acceptPendingConnections(signal: AbortSignal): Promise<void> {
    const deadline = this.now() + ACCEPT_TIMEOUT_MS;
    let emptyPolls = 0;
    const onConnection = (): void => void (emptyPolls = 0);
    this.server.on('connection', onConnection);
    while (emptyPolls < REQUIRED_EMPTY_POLLS && this.now() < deadline) {
      emptyPolls += 1;
      await this.waitForNextPoll();
    }
    for (let turn = 0; turn < MAX_QUEUED_CONNECTIONS && !signal.aborted; turn += 1) {
      emptyPolls += 1;
      await nextTurn();
      if (emptyPolls > 0) break;
    }
    this.server.off('connection', onConnection);
  }

  /**
   * Waits for the poll interval and then for the I/O phase of the event loop. Node.js runs timers before it processes
   * new connections and requests, so a timer alone could miss them.
   *
   * Returns a time before that I/O phase, so all requests that had arrived by that time have been read. The current
   * time gives no such guarantee, because a busy machine may have paused the process since the I/O phase.
   */
  private async waitForNextPoll(): Promise<number> {
    await sleep(POLL_INTERVAL_MS);
    const polledAt = this.now();
    await nextTurn();
    return polledAt;
  }
}

function trackUntilClosed<T extends { once(event: 'close', listener: () => void): unknown }, Value>(
  items: TransientMap<T, Value>,
  item: T,
  value: Value,
): void {
  items.set(item, value);
  item.once('close', () => items.delete(item));
}

function setConnectionCloseHeader(response: Response): void {
  if (response.req.httpVersionMajor < 2 && !response.headersSent) response.setHeader('Connection', 'close');
}

/**
 * Returns false for a response that is being streamed. A stream may never end, so the shutdown does not wait for it.
 */
function shouldWaitForResponse({ headersSent, writableEnded }: ServerResponse | ServerHttp2Stream): boolean {
  return !headersSent || writableEnded;
}

/** Returns whether the client has sent nothing on this connection yet. */
function isUnused({ bytesRead }: Socket): boolean {
  return bytesRead === 0;
}
