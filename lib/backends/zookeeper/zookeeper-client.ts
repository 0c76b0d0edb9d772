import { LockConfigError } from '../../errors/lock-config.error.js';
import type { Done, DriverHandle, Stat } from './zookeeper.driver.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';
import type { SessionDependencies } from './session-dependencies.js';

// Codes of the driver. From the first one of the server down, they are answers of the server.
const FIRST_OF_SERVER = -100;
const OK = 0;
const UNIMPLEMENTED = -6;
const NO_NODE = -101;
const NO_AUTH = -102;
const NODE_EXISTS = -110;
const NOT_EMPTY = -111;
const AUTH_FAILED_STATE = -113;
const AUTH_FAILED = -115;
const LOCAL_SESSION = -120;

const ANY_VERSION = -1;
const PERSISTENT = 0;
const EPHEMERAL_SEQUENTIAL = 3;
const CONTAINER = 4;
/** Gives all rights to the user of `auth`, and none to others. */
const OWN = [{ perms: 31, scheme: 'auth', auth: '' }];

export interface ClientListeners {
  connected(): void;
  disconnected(): void;
  /** The server has ended or refused the session. */
  closed(reason: Error): void;
  /** A watch has fired. It does not fire again. */
  deleted(path: string): void;
}

/** Splits a list into parts that are sent together. Other requests wait behind them. */
export function* flights<T>(items: readonly T[], size: number): Iterable<readonly T[]> {
  for (let start = 0; start < items.length; start += size) yield items.slice(start, start + size);
}

/**
 * Uses the driver only in ways that are safe. Otherwise the driver ends the process, loses the session, or receives
 * nothing any more:
 *
 * - `close` is never called while the driver calls a listener or a callback.
 * - A handle is initialised once, so there is one object for each session.
 * - Each call has a callback, and no ACL is read.
 * - Watches fire as events of the handle. Callbacks of their own would be unsafe, and leak memory.
 * - `response_counter_limit` has its maximum, because an answer may arrive in more than ten pieces.
 * - The driver connects to a relay of this process (`relay.ts`). It must not resolve host names, which it does after
 *   each answer, and its connection must always be closed in order.
 * - Listeners and callbacks are called after the driver has returned, in the same order. While it reports a lost
 *   connection, it still watches the file descriptor of its closed socket. A socket that is opened then gets that one.
 *
 * The driver never answers requests to a closed session, nor those that it gets while it receives nothing. `fail`
 * rejects them.
 *
 * A request rejects with a LockConfigError if a retry is pointless. After any other error, it is not known whether the
 * request took effect.
 */
export class ZooKeeperClient {
  /** Reject the requests that have no answer yet. */
  private readonly pending = new Set<(error: Error) => void>();
  /** Calls of listeners and callbacks that wait until the driver has returned. */
  private calls: (() => void)[] = [];
  private failure: Error | undefined;

  /** Begins to connect to the relay. `handle` must be new. */
  constructor(
    private readonly handle: DriverHandle,
    private readonly dependencies: Pick<SessionDependencies, 'nextTurn'>,
    private readonly settings: ZooKeeperSettings,
    relayAddress: string,
    listeners: ClientListeners,
  ) {
    const notify = (listener: () => void): void =>
      this.callLater(() => void (this.failure === undefined && listener()));
    handle.on('connect', () => notify(() => listeners.connected()));
    handle.on('connecting', () => notify(() => listeners.disconnected()));
    handle.on('close', (_client, code) => notify(() => listeners.closed(this.errorOf(code, 'the session has ended'))));
    handle.on('deleted', (_client, path) => notify(() => listeners.deleted(path)));
    handle.init({
      connect: relayAddress,
      timeout: settings.sessionTimeoutMs,
      debug_level: 0,
      host_order_deterministic: false,
      response_counter_limit: 2 ** 31 - 1,
    });
    if (settings.auth !== undefined) handle.add_auth('digest', settings.auth(), () => undefined);
  }

  get sessionId(): string {
    return this.handle.client_id;
  }

  get timeoutMs(): number {
    return this.handle.timeout;
  }

  // Reads. The server that the client is connected to answers them, and may be behind the leader.

  /** Returns undefined if the node does not exist, or this client may not read it. */
  async read(path: string): Promise<(Stat & { readonly data: string }) | undefined> {
    type Values = [Stat | null, Buffer | null];
    const [, stat, data] = await this.send<Values>([NO_NODE, NO_AUTH], (done) => this.handle.a_get(path, false, done));
    return stat === null ? undefined : { ...stat, data: data?.toString() ?? '' };
  }

  /**
   * Returns undefined if the node does not exist. Then there is no watch either, which `a_exists` would leave behind.
   * The watch of a claim's node, which has no children, fires when it is deleted. A watch of its data would fire, too,
   * when another client writes it.
   */
  async children(path: string, watch = false): Promise<(Stat & { readonly names: readonly string[] }) | undefined> {
    type Values = [string[] | null, Stat | null];
    const [, names, stat] = await this.send<Values>([NO_NODE], (done) =>
      this.handle.a_get_children2(path, watch, done),
    );
    // A copy, because the array of the driver may be of another realm, and so would be all arrays made from it.
    return names === null || stat === null ? undefined : { ...stat, names: [...names] };
  }

  // Requests that the leader takes part in.

  /** Creates the node of a claim. Returns its path with its number, or undefined if the queue does not exist. */
  async createClaim(prefix: string, data: string): Promise<string | undefined> {
    const [code, path] = await this.send<[string]>([NO_NODE], (done) =>
      this.handle.a_create(prefix, data, EPHEMERAL_SEQUENTIAL, done),
    );
    return code === OK ? path : undefined;
  }

  /**
   * Creates a node unless it exists. Returns false if its parent does not exist.
   *
   * The driver can only create nodes that are open to all. So with `auth`, the next request protects the node, unless
   * it is above the root.
   */
  async create(path: string, { container = false } = {}): Promise<boolean> {
    const { auth, root } = this.settings;
    const isOwn = auth !== undefined && path.startsWith(root);
    const flags = container ? CONTAINER : PERSISTENT;
    const [[code]] = await Promise.all([
      this.send<[string]>([NODE_EXISTS, NO_NODE], (done) => this.handle.a_create(path, '', flags, done)),
      isOwn && this.send([NO_NODE], (done) => this.handle.a_set_acl(path, ANY_VERSION, OWN, done)),
    ]);
    return code !== NO_NODE;
  }

  /**
   * Creates the root, and missing nodes above it. Begins at the end of the path, because the client may have no right
   * to create nodes above.
   */
  async createRoot(path = this.settings.root): Promise<void> {
    if (path === '' || (await this.create(path))) return;
    await this.createRoot(path.slice(0, path.lastIndexOf('/')));
    await this.create(path);
  }

  /** Deletes a node. Returns false if it does not exist, or has children. */
  async delete(path: string): Promise<boolean> {
    // oxlint-disable-next-line no-underscore-dangle -- the driver's name
    const [code] = await this.send([NO_NODE, NOT_EMPTY], (done) => this.handle.a_delete_(path, ANY_VERSION, done));
    return code === OK;
  }

  /** Later reads see all that the leader has committed by now. Also proves that the leader knows the session. */
  async sync(): Promise<void> {
    await this.send<[string]>([NO_NODE], (done) => this.handle.a_sync(this.settings.root, done));
  }

  /** Rejects all requests that have no answer yet, and all later ones. */
  fail(error: Error): void {
    this.failure ??= error;
    for (const reject of [...this.pending]) reject(error);
  }

  /** Closes the driver. If it is connected, it blocks the event loop until the server has answered: up to 1.5 s. */
  close(): void {
    this.handle.close();
  }

  /** Sends a request at once. Returns the code, which is OK or one of `answers`, and the values of the answer. */
  private send<Values extends unknown[] = []>(
    answers: readonly number[],
    call: (done: Done<Values>) => number,
  ): Promise<[code: number, ...Values]> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) return reject(this.failure);
      this.pending.add(reject);
      const sent = call((code, text, ...values) =>
        this.callLater(() => {
          if (!this.pending.delete(reject)) return;
          if (code === OK || answers.includes(code)) resolve([code, ...values]);
          else reject(this.errorOf(code, text));
        }),
      );
      // With another code, the driver never calls back.
      if (sent !== OK && this.pending.delete(reject)) reject(this.errorOf(sent, 'not sent'));
    });
  }

  private callLater(call: () => void): void {
    this.calls.push(call);
    if (this.calls.length > 1) return;
    this.dependencies.nextTurn(() => {
      const { calls } = this;
      this.calls = [];
      for (const each of calls) each();
    });
  }

  /** Returns a LockConfigError if a retry is pointless. */
  private errorOf(code: number, text: string): Error {
    const refusedAuth = 'refused auth. Is the digest scheme enabled on the server?';
    const advice = {
      [UNIMPLEMENTED]: 'has no container nodes. Use version 3.5.3 or newer.',
      [NO_AUTH]: `does not permit access below ${this.settings.root}. Set auth, or grant the rights in docs/backends/zookeeper.md.`,
      [AUTH_FAILED]: refusedAuth,
      [AUTH_FAILED_STATE]: refusedAuth,
      [LOCAL_SESSION]: 'creates no ephemeral nodes for local sessions. Set localSessionsUpgradingEnabled=true there.',
    }[code];
    if (advice !== undefined) return new LockConfigError(`ZooKeeper ${advice} (${code})`);
    return new Error(`ZooKeeper ${code > FIRST_OF_SERVER ? 'did not answer' : 'refused a request'}: ${text} (${code})`);
  }
}
