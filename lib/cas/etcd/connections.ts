import { notSent } from '../../core/errors.js';
import { EtcdHttp, type EtcdTls } from '../stores/etcd.http.js';
import { classified, factsOf, type FinalErrors, NO_TLS } from '../stores/final-errors.js';

/** How to reach a cluster. */
export interface EtcdSettings {
  readonly endpoints: readonly URL[];
  readonly user: { readonly name: string; readonly password: string } | undefined;
  readonly tls: EtcdTls | undefined;
  readonly timeoutMs: number;
}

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

/** Sends calls to one member of the cluster until it fails, then to the next. Logs in if a user is set. */
export class EtcdGateway {
  private readonly http: EtcdHttp;
  /** Index of the member that gets the next call. */
  private current: number;
  private token: Promise<string | undefined> | undefined;
  private isClosed = false;

  constructor(private readonly settings: EtcdSettings) {
    this.http = new EtcdHttp(settings.endpoints[0]!.protocol, settings.tls);
    // Random, so that not all clients use the same member.
    this.current = Math.floor(Math.random() * settings.endpoints.length);
  }

  /** Returns the answer. Rejects after `timeoutMs` at the latest, with an error as the core needs it. */
  async call<Answer>(path: string, body: object): Promise<Answer> {
    const { timeoutMs } = this.settings;
    const signal = AbortSignal.timeout(timeoutMs);
    try {
      if (this.isClosed) throw new Error('the store is closed');
      return await this.withToken(signal, (token) => {
        return this.onSomeMember((endpoint) => this.http.post<Answer>(endpoint, { path, body, token, signal }));
      });
    } catch (error) {
      // Idle connections may be dead, too, and each would cost another `timeoutMs`.
      this.http.closeIdle();
      if (signal.aborted) throw new Error(`etcd did not answer within ${timeoutMs} ms`, { cause: error });
      const problem = classified('etcd', FINAL_ERRORS, error);
      // A write with a lease that has ended has no effect. The next one gets another lease.
      const hadNoEffect = wasNeverSent(error) || problem.message.includes('requested lease not found');
      throw hadNoEffect ? notSent(problem) : problem;
    }
  }

  /**
   * Calls `receive` for each message of a stream. Rejects when the connection is lost, `signal` aborts or `receive`
   * throws.
   */
  async stream<Message>(
    path: string,
    body: object,
    signal: AbortSignal,
    receive: (message: Message) => void,
  ): Promise<void> {
    await this.withToken(signal, (token) => {
      return this.onSomeMember(async (endpoint) => {
        const messages = this.http.stream<Message>(endpoint, { path, body, token, signal });
        for await (const message of messages) receive(message);
        throw new Error('the connection was closed');
      });
    });
  }

  close(): void {
    this.isClosed = true;
    this.http.close();
  }

  /**
   * After a failure, the next call goes to another member. The same request is repeated there only if it was never
   * sent, because otherwise it may have taken effect.
   */
  private async onSomeMember<T>(request: (endpoint: URL) => Promise<T>): Promise<T> {
    const { endpoints } = this.settings;
    for (let left = endpoints.length - 1; ; left -= 1) {
      const { current } = this;
      try {
        return await request(endpoints[current]!);
      } catch (error) {
        if (this.current === current) this.current = (current + 1) % endpoints.length;
        if (left === 0 || !wasNeverSent(error)) throw error;
      }
    }
  }

  /** Repeats the request with a new token if etcd rejects the old one. A rejected request had no effect. */
  private async withToken<T>(signal: AbortSignal, request: (token: string | undefined) => Promise<T>): Promise<T> {
    for (let isFirst = true; ; isFirst = false) {
      const token = (this.token ??= this.logIn(signal));
      try {
        return await request(await token);
      } catch (error) {
        // The token is old or unknown, or there is none and authentication was just enabled.
        const isInvalid = /user name is empty|invalid auth token|auth store is old|revision in header is old/i;
        const mayHelp = isInvalid.test(factsOf(error).message);
        if (this.token === token) this.token = undefined;
        if (!isFirst || !mayHelp) throw error;
      }
    }
  }

  private async logIn(signal: AbortSignal): Promise<string | undefined> {
    const { user } = this.settings;
    if (user === undefined) return undefined;
    const request = { path: '/v3/auth/authenticate', body: user, token: undefined, signal };
    try {
      const { token } = await this.onSomeMember((endpoint) => this.http.post<{ token: string }>(endpoint, request));
      return token;
    } catch (error) {
      // No token is needed until authentication is enabled. Then etcd rejects a request without one.
      if (factsOf(error).message.includes('authentication is not enabled')) return undefined;
      throw error;
    }
  }
}

/** Returns whether the request failed before it was sent, so that it surely had no effect. */
function wasNeverSent(error: unknown): boolean {
  const { code, syscall } = factsOf(error);
  return ['connect', 'getaddrinfo'].includes(syscall) || NO_TLS.test(code);
}
