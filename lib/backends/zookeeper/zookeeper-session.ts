import { LockConfigError } from '../../errors/lock-config.error.js';
import type { TimerHandle } from '../../utils/clock.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import { type RequestPriority, RequestWindow } from './request-window.js';
import { type CloseOptions, MAX_IDLE_RATIO, type Relay, type SessionDependencies } from './session-dependencies.js';
import { HEARTBEATS_PER_TIMEOUT, SessionLease } from './session-lease.js';
import { SessionWatches } from './session-watches.js';
import { ZooKeeperClient } from './zookeeper-client.js';
import type { DriverHandle } from './zookeeper.driver.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';

/** The fraction of the session timeout for which a withdrawal may have to wait behind other requests. */
const WINDOW_PERIOD_RATIO = 1 / 16;
/** The ACL schemes that match a client without a login. */
const ANONYMOUS_SCHEMES = ['world', 'ip'];
const READ_PERMISSION = 1;

/**
 * One ZooKeeper session. When the session ends, the nodes of its claims are deleted. No other session takes the nodes
 * over.
 *
 * | State        | Entered when                                               | New requests          |
 * | ------------ | ---------------------------------------------------------- | --------------------- |
 * | connecting   | the session is opened, or loses its connection             | wait for a connection |
 * | connected    | a server accepts the handshake                             | are sent              |
 * | closing      | the driver is silent                                       | are rejected          |
 * | ended        | the session expires, is closed, or is no longer needed     | are rejected          |
 *
 * The driver keeps the session alive, but does not report whether its pings succeed, and reports an expired session
 * only after it has reconnected. This class therefore sends its own heartbeats through the relay, and ends the session
 * if the heartbeats or the driver's requests get no response for a whole session timeout.
 */
export class ZooKeeperSession {
  /** Callbacks that are run once, with the next heartbeat or connection. Failed withdrawals are retried this way. */
  readonly pendingRetries = new Set<() => void>();
  /** The claims that hold their keys in this session. `ZooKeeperClaim` maintains this set. */
  readonly holders = new Set<object>();
  /** The total length of the paths of the session's nodes, in bytes. `SessionPool` maintains this value. */
  nodeBytes = 0;
  readonly watches: SessionWatches;
  /** Resolves when the session has ended and its driver is closed. */
  readonly ended: Promise<void>;
  private resolveEnded!: () => void;
  private readonly client: ZooKeeperClient;
  private readonly window: RequestWindow;
  private lease: SessionLease;
  private hasConnection = false;
  /** Names the servers in errors. */
  private readonly ensembleName: string;
  /** The error with which new requests are rejected. Set when the session is closing or has ended. */
  private closeReason: Error | undefined;
  private hasEnded = false;
  private heartbeatTimer: TimerHandle | undefined;
  /**
   * The monotonic time at which `checkAlive` was last called or the session last connected. If that was long ago, the
   * event loop was blocked.
   */
  private lastLivenessCheckAt: number;
  /**
   * The callbacks that resume the pending calls of `waitUntil` when the session connects, gets a heartbeat response, or
   * ends.
   */
  private readonly stateChangeResolvers: (() => void)[] = [];
  /** The number of calls of `waitUntil` that have neither finished nor timed out. */
  private pendingWaitCount = 0;
  /**
   * Resolves when the server has received what the driver sends first on the current connection: the credentials, and
   * the watches that it restores. A renewal must not overtake them.
   */
  private connectionSetup: Promise<void> = Promise.resolve();
  /** The confirmation that calls of `confirm` currently share. Cleared when its `sync` request starts. */
  private scheduledConfirmation: Promise<void> | undefined;
  /** Resolves when the most recent confirmation has succeeded or failed. */
  private lastConfirmation: Promise<void> = Promise.resolve();
  /** The pending or successful result of `verifyRoot`. */
  private rootVerification: Promise<void> | undefined;

  /**
   * Creates a session and starts connecting. Does not wait for the connection.
   *
   * @throws LockConfigError if the driver cannot be used.
   */
  static async open(settings: ZooKeeperSettings, dependencies: SessionDependencies): Promise<ZooKeeperSession> {
    const driver = await dependencies.createDriverHandle();
    const relay = dependencies.createRelay(settings, dependencies.clock, dependencies.timeouts);
    return new ZooKeeperSession(settings, dependencies, relay, await relay.open(driver), driver);
  }

  private constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly dependencies: SessionDependencies,
    private readonly relay: Relay,
    address: string,
    driver: DriverHandle,
  ) {
    const servers = settings.servers.map(({ host, port }) => `${host.includes(':') ? `[${host}]` : host}:${port}`);
    this.ensembleName = `ZooKeeper at ${servers.join(',')}`;
    this.ended = new Promise((resolve) => (this.resolveEnded = resolve));
    this.lastLivenessCheckAt = dependencies.clock.now();
    // Until the session connects, use a placeholder that grants no leases, because the leader does not know the session
    // yet.
    this.lease = new SessionLease(dependencies.clock, settings.sessionTimeoutMs, -Infinity);
    this.window = new RequestWindow(dependencies.clock, settings.sessionTimeoutMs * WINDOW_PERIOD_RATIO);
    this.client = new ZooKeeperClient(driver, dependencies, settings, this.window, address, {
      onConnected: () => this.onConnected(),
      onDisconnected: () => (this.hasConnection = false),
      onClosed: (reason) => this.end(reason),
    });
    this.watches = new SessionWatches(this.window, async (path) => {
      this.assertConnected();
      return (await this.client.getChildren(path, true)) !== undefined;
    });
    relay.onNodeDeleted = (path) => this.watches.trigger(path);
    this.scheduleHeartbeat();
  }

  get id(): string {
    return this.client.sessionId;
  }

  /**
   * The bytes that count toward the session's capacity: the total length of the node paths or of the watched paths,
   * whichever is larger. The transaction that ends the session lists all nodes, and a reconnect lists all watches.
   */
  get usedBytes(): number {
    return Math.max(this.nodeBytes, this.watches.bytes);
  }

  /** The lease duration of the session's claims, in milliseconds. The value is final once the session has connected. */
  get leaseMs(): number {
    return this.lease.leaseMs;
  }

  /** Whether the session has no claims, and no call is using it. */
  get isIdle(): boolean {
    return this.nodeBytes === 0 && this.window.isEmpty && this.pendingWaitCount === 0;
  }

  /** Whether requests can be sent now. */
  get isConnected(): boolean {
    return this.hasConnection && this.closeReason === undefined;
  }

  /**
   * Ends the session if it has expired according to the clock (even if no timer has fired yet), or if the event loop
   * was blocked for too long. Then returns whether the session is still alive.
   *
   * After a long block of the event loop, a timer in the driver would soon close the driver's socket without
   * unregistering it from the event loop. The next socket of the process would then receive no data, or the process
   * would crash. Ending the session loses no lock, because all leases of the session have already expired.
   */
  checkAlive(): boolean {
    if (this.hasEnded) return false;
    const { lease } = this;
    const now = this.dependencies.clock.now();
    const blockedMs = now - Math.min(this.lastLivenessCheckAt, this.relay.lastReceivedAt);
    this.lastLivenessCheckAt = now;
    if (blockedMs >= lease.timeoutMs * MAX_IDLE_RATIO) {
      this.end(new Error(`the event loop was blocked for ${Math.round(blockedMs)} ms`), { immediately: true });
    } else if (lease.hasExpired) {
      this.end(new Error(`${this.ensembleName} has not answered for ${lease.timeoutMs} ms`));
    } else if (this.closeReason === undefined && this.client.silentMs >= lease.timeoutMs) {
      this.endAfterLeases(new Error(`the ZooKeeper driver has delivered no response for ${lease.timeoutMs} ms`));
    }
    return !this.hasEnded;
  }

  /**
   * Rejects new requests and renewals, and ends the session when all its leases have expired. Renewals bypass the
   * driver, so the leases are still valid if only the driver has stopped working. Ending the session at once would
   * lose locks that still count as held.
   */
  private endAfterLeases(reason: Error): void {
    this.closeReason = reason;
    this.dependencies.clock.setTimeout(() => this.end(reason), this.leaseMs).unref();
  }

  /**
   * Waits for a connection and for room in the `RequestWindow`, calls `send`, and returns its result. Requests that
   * `send` makes without awaiting each other are pipelined: they take one round trip, and are executed in order. `send`
   * must make only a few requests. If there is no connection, `send` is never called.
   *
   * @param priority A withdrawal gets room before the other requests.
   * @throws Error if the session is closed, or if the connection or the response does not arrive in time.
   */
  async request<T>(send: (client: ZooKeeperClient) => Promise<T>, priority: RequestPriority = 'normal'): Promise<T> {
    await this.waitForConnection();
    return this.window.schedule(priority, () => {
      this.assertConnected();
      return this.withRequestTimeout(send(this.client));
    });
  }

  /**
   * Like `request`, but also waits until the session is guaranteed to stay alive for another `leaseMs`. The caller may
   * therefore grant or renew a lease based on the response.
   */
  async requestWithLease<T>(send: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    const response = await this.request(send);
    await this.waitForLease();
    return response;
  }

  /**
   * Confirms that the session is alive and that its watches are up to date. The confirmation needs a request to the
   * leader, because a follower that is cut off from the leader would still report deleted nodes as existing. Only one
   * confirmation is in flight, and all claims that are renewed meanwhile, or in the same turn, share the next one.
   */
  confirm(): Promise<void> {
    if (this.scheduledConfirmation === undefined) {
      this.scheduledConfirmation = this.lastConfirmation.then(async () => {
        this.scheduledConfirmation = undefined;
        await this.requestThroughRelay((relay) => relay.sync());
        await this.waitForLease();
      });
      this.lastConfirmation = this.scheduledConfirmation.catch(() => undefined);
    }
    return this.scheduledConfirmation;
  }

  /** Returns whether a node exists, as of the last confirmation or later. A watched node needs no request. */
  async hasNode(path: string): Promise<boolean> {
    return this.watches.isSet(path) || this.requestThroughRelay((relay) => relay.exists(path));
  }

  /**
   * With `auth`, makes sure that only clients with a login can change the root. Otherwise, replicas without `auth` may
   * still use it, and could not release a key whose queue this session has restricted.
   *
   * @throws LockConfigError if the root is open, and has been used.
   */
  async verifyRoot(): Promise<void> {
    if (this.settings.auth === undefined) return;
    this.rootVerification ??= this.restrictUnusedRoot().catch((error: unknown) => {
      this.rootVerification = undefined;
      throw error;
    });
    await this.rootVerification;
  }

  /**
   * Ends the session in this process, rejects its requests and triggers its watches. A session that holds a key is left
   * to expire on the server, because the code of that key may still be running.
   */
  end(reason: Error, { immediately = false }: Pick<CloseOptions, 'immediately'> = {}): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.closeReason = reason;
    this.hasConnection = false;
    this.heartbeatTimer?.cancel();
    this.client.rejectAll(reason);
    const relayClosed = this.relay.close({ immediately, keepsSession: this.holders.size > 0 });
    if (immediately) this.client.close();
    void relayClosed.then(() => {
      this.client.close();
      this.resolveEnded();
    });
    this.notifyStateChange();
    this.watches.triggerAll();
  }

  private async restrictUnusedRoot(): Promise<void> {
    const { root } = this.settings;
    // The ACL is read second. A replica that is just creating the root restricts it before it adds a child.
    const node = await this.request((client) => client.read(root));
    if (node !== undefined) {
      const acl = await this.requestThroughRelay((relay) => relay.getAcl(root));
      const open = acl.find(
        ({ scheme, permissions }) => ANONYMOUS_SCHEMES.includes(scheme) && permissions > READ_PERMISSION,
      );
      if (open === undefined) return;
      if (node.cversion !== 0) {
        throw new LockConfigError(
          `ZooKeeperBackend: auth is set, but ${root} is open to clients without a login (${open.scheme}:${open.id}). ` +
            'Stop all replicas that have no auth. Then restrict its ACL, or start all replicas with a new root. ' +
            'See nestjs-locked/docs/backends/zookeeper.md#permissions.',
        );
      }
    }
    await this.request((client) => client.createWithAncestors());
  }

  /**
   * Waits for a response. The request timeout is half the session timeout, but at least 1 and at most 4 seconds.
   *
   * @param timeoutMessage The beginning of the timeout error's message, which says what did not happen.
   * @throws Error if the response does not arrive in time.
   */
  private withRequestTimeout<T>(response: Promise<T>, timeoutMessage = 'ZooKeeper did not answer'): Promise<T> {
    const requestTimeoutMs = Math.min(4_000, Math.max(1_000, this.lease.timeoutMs / 2));
    return waitWithTimeout(this.dependencies.timeouts, requestTimeoutMs, response, () => {
      throw new Error(`${timeoutMessage} within ${Math.round(requestTimeoutMs)} ms`);
    });
  }

  /** Like `request`, but bypasses the window and the driver, so that no other call of this process can delay it. */
  private async requestThroughRelay<T>(send: (relay: Relay) => Promise<T>): Promise<T> {
    await this.waitForConnection();
    const { connectionSetup } = this;
    const sendAfterSetup = async (): Promise<T> => {
      await connectionSetup;
      this.assertConnected();
      return send(this.relay);
    };
    return this.withRequestTimeout(sendAfterSetup());
  }

  private waitForConnection(): Promise<void> {
    return this.waitUntil(
      () => this.hasConnection || this.closeReason !== undefined,
      `no connection to ${this.ensembleName}`,
    );
  }

  private assertConnected(): void {
    if (!this.checkAlive() || !this.isConnected)
      throw this.closeReason ?? new Error(`no connection to ${this.ensembleName}`);
  }

  /** Waits until the session is guaranteed to stay alive for another `leaseMs`. */
  private async waitForLease(): Promise<void> {
    await this.waitUntil(() => this.lease.canGrant, 'ZooKeeper has not confirmed the session');
    if (this.hasEnded) throw this.closeReason;
  }

  private onConnected(): void {
    const { clock } = this.dependencies;
    const { timeoutMs } = this.client;
    this.relay.timeoutMs = timeoutMs;
    this.window.periodMs = timeoutMs * WINDOW_PERIOD_RATIO;
    // During the handshake, the leader created or revalidated the session, so the session is confirmed.
    this.lease = new SessionLease(clock, timeoutMs, this.relay.handshakeSentAt);
    // An earlier block of the event loop does not affect the new connection.
    this.lastLivenessCheckAt = clock.now();
    this.hasConnection = true;
    this.connectionSetup = this.client.sync();
    this.connectionSetup.catch(() => undefined);
    this.notifyStateChange();
    // The handshake counts as the first heartbeat. Another one could reach the server before the driver's credentials.
    this.scheduleHeartbeat();
    this.runPendingRetries();
  }

  private scheduleHeartbeat(): void {
    this.heartbeatTimer?.cancel();
    this.heartbeatTimer = this.dependencies.clock.setTimeout(() => {
      if (!this.checkAlive()) return;
      this.scheduleHeartbeat();
      if (!this.hasConnection) return;
      this.sendHeartbeat();
      this.runPendingRetries();
    }, this.lease.timeoutMs / HEARTBEATS_PER_TIMEOUT);
    this.heartbeatTimer.unref();
  }

  private sendHeartbeat(): void {
    const { lease } = this;
    const sentAt = this.dependencies.clock.uptime();
    const onResponse = (): void => {
      lease.recordHeartbeat(sentAt);
      this.notifyStateChange();
    };
    this.relay.sync().then(onResponse, () => undefined);
  }

  private runPendingRetries(): void {
    const retries = [...this.pendingRetries];
    this.pendingRetries.clear();
    for (const retry of retries) retry();
  }

  /** Waits until the condition is true or the session has ended. Rejects after the request timeout. */
  private async waitUntil(condition: () => boolean, timeoutMessage: string): Promise<void> {
    if (!this.checkAlive() || condition()) return;
    const wait = async (): Promise<void> => {
      while (this.checkAlive() && !condition())
        await new Promise<void>((resolve) => void this.stateChangeResolvers.push(resolve));
    };
    this.pendingWaitCount += 1;
    await this.withRequestTimeout(wait(), timeoutMessage).finally(() => (this.pendingWaitCount -= 1));
  }

  private notifyStateChange(): void {
    for (const resolve of this.stateChangeResolvers.splice(0)) resolve();
  }
}
