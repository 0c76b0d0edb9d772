import { Agent as HttpAgent, type AgentOptions, type IncomingMessage, request as httpRequest } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { createBackendClosedError } from '../../errors/lock-config.error.js';
import { NotSentError, toNotSentError } from '../../errors/not-sent.error.js';
import { type Clock, systemClock } from '../../utils/clock.js';
import { getErrorDetails } from '../../utils/get-error-details.js';
import { hideFromLoggers } from '../../utils/hide-from-loggers.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { type Timer, TimerHeap } from '../../utils/timer-heap.js';
import { classifyError, type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';
import { EtcdAuthToken } from './etcd-auth-token.js';
import { EtcdResponseError, readResponse } from './etcd-response.js';
import type { EtcdTlsOptions } from './etcd.options.js';

/** The validated connection options for an etcd cluster. */
export interface EtcdSettings {
  readonly endpoints: readonly URL[];
  readonly user: { readonly name: string; readonly password: string } | undefined;
  readonly tls: EtcdTlsOptions | undefined;
  readonly timeoutMs: number;
}

interface GatewayRequest {
  readonly path: string;
  readonly body: object;
  readonly signal: AbortSignal;
  /** Receives each JSON object of a streaming response. The end of a stream is always reported as an error. */
  readonly onMessage?: (message: never) => void;
  /** See `readResponse`. */
  readonly redact?: (text: string) => string;
}

/** The reason with which a request or a watch is aborted if etcd does not respond. */
export class EtcdTimeoutError extends Error {
  constructor(timeoutMs: number) {
    super(`etcd did not answer within ${timeoutMs} ms`);
  }
}

/** How long the connections stay open after the last request, unless `keepConnectionsOpenFor` asks for longer. */
const MIN_IDLE_TIMEOUT_MS = 30_000;
/**
 * The idle time after which TCP keep-alive probes a connection. Probes are needed because a crashed machine does not
 * close its connections.
 */
const KEEP_ALIVE_DELAY_MS = 5_000;
/** The maximum number of connections to one cluster member. More connections did not increase the throughput. */
const MAX_CONNECTIONS = 64;

/** Matches the errors for a token that has expired, is unknown, or is missing since authentication was enabled. */
const INVALID_TOKEN_PATTERN = /user name is empty|invalid auth token|auth store is old|revision in header is old/i;

const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/user name is empty/, 'authentication is required. Set username and password'],
    [/authentication failed|invalid user ID|user name not found/, 'login refused. Check username and password'],
    [/permission denied/, 'permission denied. Grant the user readwrite on all keys that begin with the prefix'],
    [
      /CommonName of client/,
      'the JSON gateway refuses a client certificate with a common name (CN) while authentication is enabled. Use a ' +
        'certificate without one, and set username and password',
    ],
    [
      /alert (bad certificate|certificate|unknown ca|unsupported certificate)/,
      'the server refused the TLS client certificate, or requires one. Set tls.cert and tls.key to a valid client ' +
        'certificate from the authority in --trusted-ca-file of etcd',
    ],
    [
      /tls: bad certificate|x509: /,
      "the JSON gateway cannot connect to its own member. Allow client authentication in etcd's server certificate",
    ],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check tls, and whether the url must begin with http:// or https://'],
    [/HTTP request (was sent )?to (an )?HTTPS/, 'the server expects TLS. Set a url that begins with https://'],
    [
      /^unexpected response|^HPE_INVALID_CONSTANT|Not Found|Not Implemented/,
      "no JSON gateway at this URL. Set url to a client URL of etcd 3.4 or later, and check etcd's --enable-grpc-gateway",
    ],
  ],
  refused: [
    [/database space exceeded/, 'the database is full. Compact it, defragment it and disarm its alarm'],
    [
      // The limit of 4 MiB is that for a response. A request that exceeds it has taken effect, so it was not refused.
      /request is too large|message larger than max \(\d+ vs\. (?!4194304)/,
      'too many claims wait for the key. Increase --max-request-bytes of etcd',
    ],
    [/too many operations/, 'the transaction is too long. Increase --max-txn-ops of etcd'],
  ],
};

/**
 * Sends requests to the JSON gateway of one cluster member, and switches to the next member after a failure.
 * Authenticates if a user is configured.
 *
 * While a job blocks the event loop again and again, each round trip takes one turn of the loop. The gateway therefore
 * keeps its connections and its auth token ready, so that a renewal needs only one round trip.
 */
export class EtcdGateway {
  private readonly callAgent: HttpAgent;
  /** A watch has its own agent, so that it does not take away the open connection that the next renewal needs. */
  private readonly streamAgent: HttpAgent;
  private readonly token: EtcdAuthToken;
  private readonly timeouts: ResponseTimeouts;
  private readonly timers: TimerHeap;
  private idleTimeoutMs = MIN_IDLE_TIMEOUT_MS;
  private idleTimer: Timer | undefined;
  /** The index of the cluster member that receives the next request. */
  private memberIndex: number;
  /** Whether any member has sent an HTTP response, which proves that the URLs have the right protocol. */
  private hasReceivedResponse = false;
  private isClosed = false;

  constructor(
    private readonly settings: EtcdSettings,
    private readonly clock: Clock = systemClock,
  ) {
    const isSecure = settings.endpoints.some(({ protocol }) => protocol === 'https:');
    const createAgent = (options: AgentOptions): HttpAgent =>
      isSecure ? new HttpsAgent({ ...settings.tls, ...options }) : new HttpAgent(options);
    this.callAgent = createAgent({ keepAlive: true, keepAliveMsecs: KEEP_ALIVE_DELAY_MS, maxSockets: MAX_CONNECTIONS });
    this.streamAgent = createAgent({});
    this.token = new EtcdAuthToken(() => this.logIn(), clock);
    hideFromLoggers(this, 'settings', 'callAgent', 'streamAgent', 'token');
    this.timeouts = new ResponseTimeouts(clock);
    this.timers = new TimerHeap(clock);
    // Start with a random member, so that not all clients use the same one.
    this.memberIndex = Math.floor(Math.random() * settings.endpoints.length);
  }

  /**
   * Sends a request and returns its response. Keeps the process alive until then. Rejects if etcd does not respond
   * within `timeoutMs`. Other errors are converted by `classifyError`.
   */
  async call<Result>(path: string, body: object): Promise<Result> {
    return (await this.runWithTimeout((signal) => this.send({ path, body, signal }))) as Result;
  }

  /**
   * Sends a request without a timeout, and returns its response. Rejects if the connection is lost, `signal` is aborted
   * or `onMessage` throws. If etcd rejects the auth token, the request had no effect, and is retried once with a new
   * token.
   */
  async send(request: GatewayRequest): Promise<unknown> {
    for (let isFirstTry = true; ; isFirstTry = false) {
      const token = this.token.get();
      try {
        const response = this.sendWithFailover(request, await token);
        // The refresh starts second, so that the request gets the open connection.
        this.token.refreshIfOld();
        return await response;
      } catch (error) {
        if (!INVALID_TOKEN_PATTERN.test(getErrorDetails(error).message)) throw error;
        this.token.discard(token);
        if (!isFirstTry) throw error;
      }
    }
  }

  /** From now on, keeps idle connections open for at least `durationMs` after the last request. */
  keepConnectionsOpenFor(durationMs: number): void {
    this.idleTimeoutMs = Math.max(this.idleTimeoutMs, durationMs);
  }

  close(): void {
    this.isClosed = true;
    this.callAgent.destroy();
    this.streamAgent.destroy();
  }

  /** Aborts `send` after `timeoutMs`. That closes its connection, so that etcd cancels the request. */
  private async runWithTimeout(send: (signal: AbortSignal) => Promise<unknown>): Promise<unknown> {
    const { timeoutMs } = this.settings;
    const controller = new AbortController();
    const { signal } = controller;
    const timeout = this.timeouts.start(timeoutMs, true, () => controller.abort(new EtcdTimeoutError(timeoutMs)));
    try {
      return await send(signal);
    } catch (error) {
      // The idle connections may be dead as well, and each would cost another `timeoutMs`.
      if (isMemberFailure(error, signal)) this.closeIdleConnections();
      if (signal.aborted) throw signal.reason;
      const classifiedError = classifyError('etcd', PERMANENT_ERRORS, error);
      // etcd does not apply a write whose etcd lease has expired. The retry uses a new etcd lease.
      const hadNoEffect = wasNeverSent(error) || classifiedError.message.includes('requested lease not found');
      throw hadNoEffect ? toNotSentError(classifiedError) : classifiedError;
    } finally {
      this.timeouts.cancel(timeout);
      this.restartIdleTimer();
    }
  }

  private restartIdleTimer(): void {
    this.timers.cancel(this.idleTimer);
    this.idleTimer = this.timers.set(this.clock.now() + this.idleTimeoutMs, false, () => this.closeIdleConnections());
  }

  private closeIdleConnections(): void {
    for (const socket of Object.values(this.callAgent.freeSockets).flat()) socket?.destroy();
  }

  /**
   * Sends a request to the current member, and switches to the next member if that member fails. The request is only
   * retried on the next member if it was never sent. Otherwise it may already have taken effect.
   */
  private async sendWithFailover(request: GatewayRequest, token?: string): Promise<unknown> {
    const { endpoints } = this.settings;
    for (let remainingMembers = endpoints.length - 1; ; remainingMembers -= 1) {
      const { memberIndex } = this;
      if (this.isClosed) throw createBackendClosedError('etcd');
      try {
        return await this.sendToMember(endpoints[memberIndex]!, request, token);
      } catch (error) {
        if (this.memberIndex === memberIndex && isMemberFailure(error, request.signal))
          this.memberIndex = (memberIndex + 1) % endpoints.length;
        if (remainingMembers === 0 || !wasNeverSent(error)) throw error;
      }
    }
  }

  private async sendToMember(endpoint: URL, request: GatewayRequest, token: string | undefined): Promise<unknown> {
    try {
      const response = await this.post(endpoint, request, token);
      this.hasReceivedResponse = true;
      return await readResponse(response, request.onMessage, request.redact);
    } catch (error) {
      const { code, message } = getErrorDetails(error);
      const wasReset = ['ECONNRESET', 'EPIPE'].includes(code);
      if (!wasReset || this.hasReceivedResponse || endpoint.protocol !== 'http:') throw error;
      // etcd closes a plain connection to its TLS port without a response, which looks like a temporary failure.
      throw Object.assign(new Error(`${message} (if the server expects TLS, use a url with https://)`), { code });
    }
  }

  /** Returns a new auth token. The login has its own timeout, because several requests may wait for it. */
  private async logIn(): Promise<string | undefined> {
    const { user } = this.settings;
    if (user === undefined) return undefined;
    try {
      const request = { path: '/v3/auth/authenticate', body: user, redact: redactLoginResponse };
      const response = await this.runWithTimeout((signal) => this.sendWithFailover({ ...request, signal }));
      return (response as { token: string }).token;
    } catch (error) {
      // Continue without a token. Once authentication is enabled, etcd rejects a request, and `send` logs in again.
      if (getErrorDetails(error).message.includes('authentication is not enabled')) return undefined;
      throw toNotSentError(classifyError('etcd', PERMANENT_ERRORS, error));
    }
  }

  private post(
    endpoint: URL,
    { path, body, signal, onMessage }: GatewayRequest,
    token: string | undefined,
  ): Promise<IncomingMessage> {
    const headers = { 'content-type': 'application/json', ...(token !== undefined && { authorization: token }) };
    const url = new URL(endpoint.pathname.replace(/\/$/, '') + path, endpoint);
    const agent = onMessage === undefined ? this.callAgent : this.streamAgent;
    const send = agent instanceof HttpsAgent ? httpsRequest : httpRequest;
    return new Promise((resolve, reject) => {
      const request = send(url, { method: 'POST', headers, agent, signal }, resolve);
      // No socket keeps the process alive, not even that of a watch. The timeout of a call does.
      request.on('socket', (socket) => socket.setKeepAlive(true, KEEP_ALIVE_DELAY_MS).unref());
      request.on('error', reject);
      request.end(JSON.stringify(body));
    });
  }
}

/**
 * Returns whether the member or the connection to it may be broken. That is not so if the member has rejected the
 * content of the request, or if a watch was ended because it is no longer needed.
 */
function isMemberFailure(error: unknown, signal: AbortSignal): boolean {
  if (signal.aborted) return signal.reason instanceof EtcdTimeoutError;
  return !(error instanceof EtcdResponseError && error.status < 408);
}

/**
 * Reduces the response to a failed login to a known phrase. Another server than etcd may echo the request in any
 * encoding, so searching for the password would not be enough.
 */
function redactLoginResponse(text: string): string {
  const patterns = [/^etcdserver: [\w ,]+$/, ...PERMANENT_ERRORS.config.map(([pattern]) => pattern)];
  const phrase = patterns.map((pattern) => pattern.exec(text)?.[0]).find((match) => match !== undefined);
  return phrase ?? 'the response to the login is not shown, because it may contain the password';
}

/** Returns whether the request failed before it was sent, so that it surely had no effect. */
function wasNeverSent(error: unknown): boolean {
  const { code, syscall } = getErrorDetails(error);
  return error instanceof NotSentError || ['connect', 'getaddrinfo'].includes(syscall) || TLS_ERROR_PATTERN.test(code);
}
