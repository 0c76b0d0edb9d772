import type { IncomingMessage, Server as HttpServer, ServerResponse } from 'node:http';
import type { Http2ServerRequest, Http2ServerResponse, ServerHttp2Session } from 'node:http2';
import { Server, type Socket } from 'node:net';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';

type Response = ServerResponse | Http2ServerResponse;

/**
 * Idle connections are closed when no request has arrived for so long. A request that is sent at that moment gets a reset, and
 * requests often come in bursts.
 */
const LULL_MS = 100;
/** How long a client may take from opening a connection to its first request. Browsers open some in advance. */
const FIRST_REQUEST_MS = 1_000;
/** The server stops listening once so many polls have found no new connection, unless that takes too long. */
const QUIET_POLLS = 5;
const LONGEST_BURST_MS = 1_000;
const POLL_MS = 5;

/**
 * Lets an HTTP server leave without losing a request: it accepts no connections, answers all requests of those that it has,
 * and tells their clients to close them.
 *
 * Nest would close the server later, with connections whose clients go on sending.
 */
export class HttpLeave {
  private readonly responses = new Set<Response>();
  private readonly sockets = new Set<Socket>();
  private readonly sessions = new Set<ServerHttp2Session>();
  private isLeaving = false;
  /** When idle connections are closed, unless a request arrives before. */
  private lullEnd = 0;

  constructor(private readonly server: Server) {
    // First, because the application may answer at once.
    server.prependListener('request', (_request: IncomingMessage | Http2ServerRequest, response: Response) => {
      track(this.responses, response);
      if (!this.isLeaving) return;
      this.lullEnd = performance.now() + LULL_MS;
      tellToClose(response);
    });
    server.on('connection', (socket: Socket) => track(this.sockets, socket));
    server.on('session', (session: ServerHttp2Session) => track(this.sessions, session));
  }

  /**
   * Resolves when all requests have been answered, except for responses that are streams, or when the signal aborts.
   * `nextRequestMs`: how long idle connections stay open for the next request, whose answer tells the client to close.
   */
  async leave(signal: AbortSignal, nextRequestMs = LULL_MS): Promise<void> {
    if (!this.server.listening) return;
    await this.acceptAll();
    this.isLeaving = true;
    // Not `close` of an HTTP server, which also ends idle connections at once.
    Server.prototype.close.call(this.server);
    for (const response of this.responses) tellToClose(response);
    // The client opens no more streams. Those that it has opened before are served.
    for (const session of this.sessions) session.goaway(0, 2 ** 31 - 1);
    this.lullEnd = performance.now() + nextRequestMs;
    while (!signal.aborted && this.isNeeded) {
      await arrivals();
      // Before the last answer, which may call forth the next requests.
      if (performance.now() >= this.lullEnd) this.closeIdleConnections();
    }
    for (const session of this.sessions) session.close();
    this.closeIdleConnections();
    // Node would wait for their first request.
    for (const socket of this.sockets) if (isSilent(socket)) socket.destroy();
  }

  /** Whether a request is under way, or may be on its way. */
  private get isNeeded(): boolean {
    if ([...this.responses].some(isUnderWay)) return true;
    const waitMs = [...this.sockets].some(isSilent) ? FIRST_REQUEST_MS : 0;
    return this.sockets.size > 0 && performance.now() < this.lullEnd + waitMs;
  }

  private closeIdleConnections(): void {
    // A server of HTTP/2 has no such method.
    (this.server as Partial<HttpServer>).closeIdleConnections?.();
  }

  /**
   * Closing a server resets the connections that the system has accepted and Node has not. Clients open many at once, and
   * Node takes in one a turn, between their requests. So this waits for a moment in which none arrive.
   */
  private async acceptAll(): Promise<void> {
    const end = performance.now() + LONGEST_BURST_MS;
    let quietPolls = 0;
    const accepted = (): void => void (quietPolls = 0);
    this.server.on('connection', accepted);
    while (quietPolls < QUIET_POLLS && performance.now() < end) {
      quietPolls += 1;
      await arrivals();
    }
    this.server.off('connection', accepted);
  }
}

/** Waits for a moment. Node runs timers before it takes in the connections and requests that have arrived. */
async function arrivals(): Promise<void> {
  await sleep(POLL_MS);
  await nextTurn();
}

function track<T extends { once(event: 'close', listener: () => void): unknown }>(all: Set<T>, one: T): void {
  all.add(one);
  one.once('close', () => all.delete(one));
}

function tellToClose(response: Response): void {
  if (response.req.httpVersionMajor < 2 && !response.headersSent) response.setHeader('Connection', 'close');
}

/** A stream may never end, so a restart does not wait for it. */
function isUnderWay({ headersSent, writableEnded }: Response): boolean {
  return !headersSent || writableEnded;
}

/** Returns whether the client has not sent anything. */
function isSilent({ bytesRead }: Socket): boolean {
  return bytesRead === 0;
}
