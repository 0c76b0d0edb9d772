import { Agent as HttpAgent, type IncomingMessage, request as httpRequest } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { toNotSentError } from '../../errors/not-sent.error.js';
import {
  classifyError,
  getErrorDetails,
  type NonRetryableErrors,
  TLS_ERROR_PATTERN,
} from '../cas/utils/classify-error.js';
import type { EtcdTls } from './etcd.options.js';

/** The validated connection options for an etcd cluster. */
export interface EtcdSettings {
  readonly endpoints: readonly URL[];
  readonly user: { readonly name: string; readonly password: string } | undefined;
  readonly tls: EtcdTls | undefined;
  readonly timeoutMs: number;
}

interface GatewayRequest {
  readonly path: string;
  readonly body: object;
  readonly signal: AbortSignal;
  /** Receives each JSON object of a streaming response. The end of a stream is always reported as an error. */
  readonly onMessage?: (message: never) => void;
}

/** How long an idle connection stays open. The client closes the connection before etcd or a proxy does. */
const IDLE_TIMEOUT_MS = 30_000;
/**
 * The idle time after which TCP keep-alive probes a connection. Probes are needed because a crashed machine does not
 * close its connections.
 */
const KEEP_ALIVE_DELAY_MS = 5_000;
/** The maximum number of connections to one cluster member. More connections did not increase the throughput. */
const MAX_CONNECTIONS = 64;

const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/user name is empty/, 'authentication is required. Set username and password'],
    [/authentication failed|invalid user ID|user name not found/, 'login refused. Check username and password'],
    [/permission denied/, 'permission denied. Grant the user readwrite on all keys that begin with the prefix'],
    [/Not Found|Not Implemented|page not found/, 'no JSON gateway at this URL. etcd 3.4 or later has one by default'],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check tls, and whether the url must begin with http:// or https://'],
    [/HTTP request to an HTTPS server/, 'the server expects TLS. Set a url that begins with https://'],
  ],
  refused: [
    [/database space exceeded/, 'the database is full. Compact it, defragment it and disarm its alarm'],
    [/request is too large/, 'too many claims wait for the key. Increase --max-request-bytes of etcd'],
  ],
};

/**
 * Sends requests to the JSON gateway of one cluster member, and switches to the next member after a failure.
 * Authenticates if a user is configured.
 */
export class EtcdGateway {
  private readonly agent: HttpAgent;
  /** The index of the cluster member that receives the next request. */
  private memberIndex: number;
  private token: Promise<string | undefined> | undefined;
  private isClosed = false;

  constructor(private readonly settings: EtcdSettings) {
    const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS, maxSockets: MAX_CONNECTIONS };
    const isSecure = settings.endpoints[0]!.protocol === 'https:';
    this.agent = isSecure ? new HttpsAgent({ ...settings.tls, ...options }) : new HttpAgent(options);
    // Start with a random member, so that not all clients use the same one.
    this.memberIndex = Math.floor(Math.random() * settings.endpoints.length);
  }

  /**
   * Sends a request and returns its response. Rejects after `timeoutMs` at the latest. Errors other than that timeout
   * are converted by `classifyError`.
   */
  async call<Result>(path: string, body: object): Promise<Result> {
    const { timeoutMs } = this.settings;
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      if (this.isClosed) throw new Error('the backend is closed');
      return (await this.send({ path, body, signal })) as Result;
    } catch (error) {
      // Close the idle connections. They may be dead as well, and each would cost another `timeoutMs`.
      for (const socket of Object.values(this.agent.freeSockets).flat()) socket?.destroy();
      if (signal.aborted) throw new Error(`etcd did not answer within ${timeoutMs} ms`, { cause: error });
      const classifiedError = classifyError('etcd', PERMANENT_ERRORS, error);
      // etcd does not apply a write whose etcd lease has expired. The retry uses a new etcd lease.
      const hadNoEffect = wasNeverSent(error) || classifiedError.message.includes('requested lease not found');
      throw hadNoEffect ? toNotSentError(classifiedError) : classifiedError;
    }
  }

  /**
   * Sends a request without a timeout, and returns its response. Rejects if the connection is lost, `signal` is aborted
   * or `onMessage` throws. If etcd rejects the auth token, the request had no effect, and is retried once with a new
   * token.
   */
  async send(request: GatewayRequest): Promise<unknown> {
    for (let isFirstTry = true; ; isFirstTry = false) {
      const token = (this.token ??= this.logIn(request.signal));
      try {
        return await this.sendWithFailover(request, await token);
      } catch (error) {
        // The token has expired or is unknown, or it is missing because authentication was only just enabled.
        const invalidTokenPattern =
          /user name is empty|invalid auth token|auth store is old|revision in header is old/i;
        const isTokenRejected = invalidTokenPattern.test(getErrorDetails(error).message);
        if (this.token === token) this.token = undefined;
        if (!isFirstTry || !isTokenRejected) throw error;
      }
    }
  }

  close(): void {
    this.isClosed = true;
    this.agent.destroy();
  }

  /**
   * Sends a request to the current member, and switches to the next member if the request fails. The request is only
   * retried on the next member if it was never sent. Otherwise it may already have taken effect.
   */
  private async sendWithFailover(request: GatewayRequest, token?: string): Promise<unknown> {
    const { endpoints } = this.settings;
    for (let remainingMembers = endpoints.length - 1; ; remainingMembers -= 1) {
      const { memberIndex } = this;
      try {
        return await readResponse(await this.post(endpoints[memberIndex]!, request, token), request);
      } catch (error) {
        if (this.memberIndex === memberIndex) this.memberIndex = (memberIndex + 1) % endpoints.length;
        if (remainingMembers === 0 || !wasNeverSent(error)) throw error;
      }
    }
  }

  private async logIn(signal: AbortSignal): Promise<string | undefined> {
    const { user } = this.settings;
    if (user === undefined) return undefined;
    try {
      const response = await this.sendWithFailover({ path: '/v3/auth/authenticate', body: user, signal });
      return (response as { token: string }).token;
    } catch (error) {
      // Continue without a token. Once authentication is enabled, etcd rejects a request, and `send` logs in again.
      if (getErrorDetails(error).message.includes('authentication is not enabled')) return undefined;
      throw error;
    }
  }

  private post(
    endpoint: URL,
    { path, body, signal }: GatewayRequest,
    token: string | undefined,
  ): Promise<IncomingMessage> {
    const headers = { 'content-type': 'application/json', ...(token !== undefined && { authorization: token }) };
    const url = new URL(endpoint.pathname.replace(/\/$/, '') + path, endpoint);
    const send = this.agent instanceof HttpsAgent ? httpsRequest : httpRequest;
    return new Promise((resolve, reject) => {
      const request = send(url, { method: 'POST', headers, agent: this.agent, signal }, (response) => {
        // An open watch must not keep the process alive. While a caller waits, its timer keeps the process alive.
        response.socket.setKeepAlive(true, KEEP_ALIVE_DELAY_MS).unref();
        resolve(response.setEncoding('utf8'));
      });
      request.on('error', reject);
      request.end(JSON.stringify(body));
    });
  }
}

/**
 * Reads a response and returns its JSON body. For a stream, passes each line to `onMessage` instead. Rejects with
 * etcd's error message if the response is an error.
 */
async function readResponse(response: IncomingMessage, { onMessage }: GatewayRequest): Promise<unknown> {
  const { statusCode = 0 } = response;
  let text = '';
  for await (const chunk of response) {
    text += chunk as string;
    if (statusCode !== 200 || onMessage === undefined) continue;
    const lines = text.split('\n');
    text = lines.pop()!;
    for (const line of lines) if (line !== '') onMessage(JSON.parse(line) as never);
  }
  if (statusCode === 200 && onMessage === undefined) return JSON.parse(text);
  if (statusCode === 200) throw new Error('the connection was closed');
  throw new Error(/"message":"([^"]+)/.exec(text)?.[1] ?? `${statusCode}: ${text.slice(0, 200)}`);
}

/** Returns whether the request failed before it was sent, so that it surely had no effect. */
function wasNeverSent(error: unknown): boolean {
  const { code, syscall } = getErrorDetails(error);
  return ['connect', 'getaddrinfo'].includes(syscall) || TLS_ERROR_PATTERN.test(code);
}
