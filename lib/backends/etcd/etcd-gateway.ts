import { Agent as HttpAgent, type IncomingMessage, request as httpRequest } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import type { SecureContextOptions } from 'node:tls';
import { notSent } from '../../errors/not-sent.error.js';
import { classified, factsOf, type FinalErrors, NO_TLS } from '../cas/utils/classify-error.js';

/** `ca`: the authority of the server's certificate. `cert` and `key`: the certificate of the client. */
export type EtcdTls = Pick<SecureContextOptions, 'ca' | 'cert' | 'key' | 'passphrase' | 'pfx'> & {
  readonly servername?: string | undefined;
  readonly rejectUnauthorized?: boolean | undefined;
};

/** How to reach a cluster. */
export interface EtcdSettings {
  readonly endpoints: readonly URL[];
  readonly user: { readonly name: string; readonly password: string } | undefined;
  readonly tls: EtcdTls | undefined;
  readonly timeoutMs: number;
}

interface Request {
  readonly path: string;
  readonly body: object;
  readonly signal: AbortSignal;
  /** Takes each message of a stream, which ends only by an error. */
  readonly receive?: (message: never) => void;
}

/** An idle connection is closed after this time, before etcd or a proxy closes it. */
const IDLE_MS = 30_000;
/** How often TCP probes a silent connection, because a machine that has crashed does not close it. */
const KEEP_ALIVE_MS = 5_000;
/** Without the watch. More connections did not make it faster. */
const MAX_CONNECTIONS = 64;

const FINAL_ERRORS: FinalErrors = {
  config: [
    [/user name is empty/, 'authentication is required. Set username and password'],
    [/authentication failed|invalid user ID|user name not found/, 'login refused. Check username and password'],
    [/permission denied/, 'permission denied. Grant the user readwrite on all keys that begin with the prefix'],
    [/Not Found|Not Implemented|page not found/, 'no JSON gateway at this URL. etcd 3.4 or later has one by default'],
    [NO_TLS, 'no TLS connection. Check tls, and whether the url must begin with http:// or https://'],
    [/HTTP request to an HTTPS server/, 'the server expects TLS. Set a url that begins with https://'],
  ],
  refused: [
    [/database space exceeded/, 'the database is full. Compact it, defragment it and disarm its alarm'],
    [/request is too large/, 'too many claims wait for the key. Increase --max-request-bytes of etcd'],
  ],
};

/** Sends calls to the JSON gateway of one member until it fails, then to the next. Logs in if a user is set. */
export class EtcdGateway {
  private readonly agent: HttpAgent;
  /** Index of the member that gets the next call. */
  private current: number;
  private token: Promise<string | undefined> | undefined;
  private isClosed = false;

  constructor(private readonly settings: EtcdSettings) {
    const options = { keepAlive: true, timeout: IDLE_MS, maxSockets: MAX_CONNECTIONS };
    const isSecure = settings.endpoints[0]!.protocol === 'https:';
    this.agent = isSecure ? new HttpsAgent({ ...settings.tls, ...options }) : new HttpAgent(options);
    // Random, so that not all clients use the same member.
    this.current = Math.floor(Math.random() * settings.endpoints.length);
  }

  /** Returns the answer. Rejects after `timeoutMs` at the latest, with an error as the core needs it. */
  async call<Answer>(path: string, body: object): Promise<Answer> {
    const { timeoutMs } = this.settings;
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      if (this.isClosed) throw new Error('the store is closed');
      return (await this.send({ path, body, signal })) as Answer;
    } catch (error) {
      // Idle connections may be dead, too, and each would cost another `timeoutMs`.
      for (const socket of Object.values(this.agent.freeSockets).flat()) socket?.destroy();
      if (signal.aborted) throw new Error(`etcd did not answer within ${timeoutMs} ms`, { cause: error });
      const problem = classified('etcd', FINAL_ERRORS, error);
      // A write with a lease that has ended has no effect. The next one gets another lease.
      const hadNoEffect = wasNeverSent(error) || problem.message.includes('requested lease not found');
      throw hadNoEffect ? notSent(problem) : problem;
    }
  }

  /**
   * Returns the answer. Rejects when the connection is lost, `signal` aborts or `receive` throws. Repeats the request with a
   * new token if etcd rejects the old one, because a rejected request had no effect.
   */
  async send(request: Request): Promise<unknown> {
    for (let isFirst = true; ; isFirst = false) {
      const token = (this.token ??= this.logIn(request.signal));
      try {
        return await this.onSomeMember(request, await token);
      } catch (error) {
        // The token is old or unknown, or there is none and authentication was just enabled.
        const isInvalid = /user name is empty|invalid auth token|auth store is old|revision in header is old/i;
        const mayHelp = isInvalid.test(factsOf(error).message);
        if (this.token === token) this.token = undefined;
        if (!isFirst || !mayHelp) throw error;
      }
    }
  }

  close(): void {
    this.isClosed = true;
    this.agent.destroy();
  }

  /**
   * After a failure, the next call goes to another member. The same request is repeated there only if it was never
   * sent, because otherwise it may have taken effect.
   */
  private async onSomeMember(request: Request, token?: string): Promise<unknown> {
    const { endpoints } = this.settings;
    for (let left = endpoints.length - 1; ; left -= 1) {
      const { current } = this;
      try {
        return await answerIn(await this.post(endpoints[current]!, request, token), request);
      } catch (error) {
        if (this.current === current) this.current = (current + 1) % endpoints.length;
        if (left === 0 || !wasNeverSent(error)) throw error;
      }
    }
  }

  private async logIn(signal: AbortSignal): Promise<string | undefined> {
    const { user } = this.settings;
    if (user === undefined) return undefined;
    try {
      const answer = await this.onSomeMember({ path: '/v3/auth/authenticate', body: user, signal });
      return (answer as { token: string }).token;
    } catch (error) {
      // No token is needed until authentication is enabled. Then etcd rejects a request without one.
      if (factsOf(error).message.includes('authentication is not enabled')) return undefined;
      throw error;
    }
  }

  private post(endpoint: URL, { path, body, signal }: Request, token: string | undefined): Promise<IncomingMessage> {
    const headers = { 'content-type': 'application/json', ...(token !== undefined && { authorization: token }) };
    const url = new URL(endpoint.pathname.replace(/\/$/, '') + path, endpoint);
    const send = this.agent instanceof HttpsAgent ? httpsRequest : httpRequest;
    return new Promise((resolve, reject) => {
      const request = send(url, { method: 'POST', headers, agent: this.agent, signal }, (response) => {
        // The process may end although it watches. A waiting caller has a timer that keeps it alive.
        response.socket.setKeepAlive(true, KEEP_ALIVE_MS).unref();
        resolve(response.setEncoding('utf8'));
      });
      request.on('error', reject);
      request.end(JSON.stringify(body));
    });
  }
}

/** Reads a response, in which a stream has a message in each line. Rejects with the message of etcd if that is an error. */
async function answerIn(response: IncomingMessage, { receive }: Request): Promise<unknown> {
  const { statusCode = 0 } = response;
  let text = '';
  for await (const chunk of response) {
    text += chunk as string;
    if (statusCode !== 200 || receive === undefined) continue;
    const lines = text.split('\n');
    text = lines.pop()!;
    for (const line of lines) if (line !== '') receive(JSON.parse(line) as never);
  }
  if (statusCode === 200 && receive === undefined) return JSON.parse(text);
  if (statusCode === 200) throw new Error('the connection was closed');
  throw new Error(/"message":"([^"]+)/.exec(text)?.[1] ?? `${statusCode}: ${text.slice(0, 200)}`);
}

/** Returns whether the request failed before it was sent, so that it surely had no effect. */
function wasNeverSent(error: unknown): boolean {
  const { code, syscall } = factsOf(error);
  return ['connect', 'getaddrinfo'].includes(syscall) || NO_TLS.test(code);
}
