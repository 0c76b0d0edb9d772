import type { TimerHandle } from '../../core/clock.js';
import { ZooKeeperClient } from './zookeeper-client.js';
import type { DriverHandle } from './zookeeper.driver.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';
import { MAX_SILENCE, type Relay, type SessionDependencies, within } from './session-dependencies.js';
import { HEARTBEATS_PER_TIMEOUT, SessionLease } from './session-lease.js';
import { SessionWatches } from './session-watches.js';

/**
 * One session: opening → connected ⇄ disconnected → ended. Its claims end with it, and no other session takes them
 * over.
 *
 * The driver keeps the session alive, but does not say whether that works, and reports the end of the session only when
 * it has a connection again. So this class sends heartbeats of its own. It ends the session itself when none was
 * answered for the whole session timeout.
 */
export class ZooKeeperSession {
  /** Called at the next heartbeat, once. */
  readonly retries = new Set<() => void>();
  /** How many bytes the paths of its nodes have. */
  nodeBytes = 0;
  readonly watches: SessionWatches;
  /** Resolves when the session has ended and its driver is closed. */
  readonly ended: Promise<void>;
  private resolveEnded!: () => void;
  private readonly client: ZooKeeperClient;
  private lease: SessionLease;
  private connected = false;
  /** Why it accepts no more requests. A session that keeps a claim lives on for a while. */
  private closeReason: Error | undefined;
  private hasEnded = false;
  /** Until when a claim stays although this process closes. */
  private keptUntil = -Infinity;
  private heartbeatTimer: TimerHandle | undefined;
  /** When the event loop was last seen to run. */
  private lastRunAt: number;
  /** Resolve at the next change of the session. */
  private readonly waiting: (() => void)[] = [];
  /** Settles when the session is confirmed. undefined: the next call of `confirm` sends another request. */
  private confirming: Promise<void> | undefined;

  /** Begins to connect. @throws LockConfigError if the driver cannot be used. */
  static async open(settings: ZooKeeperSettings, dependencies: SessionDependencies): Promise<ZooKeeperSession> {
    const driver = await dependencies.openDriver();
    const relay = dependencies.makeRelay(settings, dependencies.clock);
    return new ZooKeeperSession(settings, dependencies, relay, await relay.open(), driver);
  }

  private constructor(
    settings: ZooKeeperSettings,
    private readonly dependencies: SessionDependencies,
    private readonly relay: Relay,
    address: string,
    driver: DriverHandle,
  ) {
    this.ended = new Promise((resolve) => (this.resolveEnded = resolve));
    this.lastRunAt = dependencies.clock.now();
    // Nothing is granted with this lease, because the leader has not heard of the session yet.
    this.lease = new SessionLease(dependencies.clock, settings.sessionTimeoutMs, -Infinity);
    this.client = new ZooKeeperClient(driver, dependencies, settings, address, {
      connected: () => this.onConnected(),
      disconnected: () => (this.connected = false),
      closed: (reason) => this.end(reason),
      deleted: (path) => this.watches.end(path),
    });
    this.watches = new SessionWatches(this.client);
    this.sendHeartbeats();
  }

  get id(): string {
    return this.client.sessionId;
  }

  /**
   * How many bytes of paths the largest transaction or request of the session has. Its end names all nodes, and a
   * new connection all watches.
   */
  get load(): number {
    return Math.max(this.nodeBytes, this.watches.bytes);
  }

  /** Lease duration of its claims, in milliseconds. Known once the session is connected. */
  get leaseMs(): number {
    return this.lease.leaseMs;
  }

  /** Whether requests can be sent now. */
  get isConnected(): boolean {
    return this.connected && this.closeReason === undefined;
  }

  /**
   * Returns whether the session lives. Ends it if its time is over by the clock, even if no timer has run, or if the
   * event loop was blocked for long.
   *
   * After such a block, a timer of the driver would soon close its socket without telling the event loop. Then the next
   * socket of the process receives nothing, or the process ends. No lock is lost by this, because all leases have ended
   * before.
   */
  checkAlive(): boolean {
    if (this.hasEnded) return false;
    const { lease } = this;
    const now = this.dependencies.clock.now();
    const blockedMs = now - Math.min(this.lastRunAt, this.relay.heardAt);
    this.lastRunAt = now;
    if (blockedMs >= lease.timeoutMs * MAX_SILENCE) {
      this.end(new Error(`the event loop was blocked for ${Math.round(blockedMs)} ms`), { atOnce: true });
    } else if (lease.hasExpired) {
      this.end(new Error(`ZooKeeper has not answered for ${lease.timeoutMs} ms`));
    }
    return !this.hasEnded;
  }

  /**
   * Waits for a connection if necessary, sends requests, and returns what `send` resolves to. Requests that `send`
   * makes without waiting are one flight: they take one round trip, and are executed in order. Requests that cannot be
   * sent in time are not sent later.
   */
  async ask<T>(send: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    await this.until(() => this.connected || this.closeReason !== undefined, 'no connection to ZooKeeper');
    if (this.closeReason !== undefined) throw this.closeReason;
    return this.inTime(send(this.client));
  }

  /** Like `ask`, but returns only when the session surely lives on for a lease. So the answer may grant one. */
  async askForLease<T>(send: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    const answer = await this.ask(send);
    await this.until(() => this.lease.canGrant, 'ZooKeeper has not confirmed the session');
    if (this.hasEnded) throw this.closeReason;
    return answer;
  }

  /**
   * Confirms the session, and that its watches are up to date. One request to the leader serves all claims that are
   * renewed in one turn of the event loop. A follower that has lost the leader would still answer that the nodes exist.
   */
  confirm(): Promise<void> {
    this.confirming ??= Promise.resolve().then(() => {
      this.confirming = undefined;
      return this.askForLease((client) => client.sync());
    });
    return this.confirming;
  }

  /** Calls `done` after so many milliseconds. If the session is closed before, it ends then. */
  keepFor(ms: number, done: () => void): void {
    const { clock } = this.dependencies;
    this.keptUntil = Math.max(this.keptUntil, clock.now() + ms);
    clock.setTimeout(done, ms).unref();
  }

  /**
   * Accepts no more requests, and ends the session. If a claim is kept, the session ends after that, and at the latest
   * after a lease. Its connection keeps the process alive until then.
   */
  async close(reason: Error): Promise<void> {
    const { clock } = this.dependencies;
    const keptMs = Math.min(this.keptUntil - clock.now(), this.leaseMs);
    if (this.connected && keptMs > 0) {
      this.closeReason = reason;
      clock.setTimeout(() => this.end(reason), keptMs);
    } else {
      this.end(reason);
      await this.ended;
    }
  }

  /** Ends the session. `atOnce`: closes the driver in this turn of the event loop. */
  end(reason: Error, { atOnce = false } = {}): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.closeReason = reason;
    this.connected = false;
    this.heartbeatTimer?.cancel();
    this.client.fail(reason);
    const closed = this.relay.close(atOnce);
    if (atOnce) this.client.close();
    void closed.then(() => {
      this.client.close();
      this.resolveEnded();
    });
    this.changed();
    this.watches.endAll();
  }

  /** Returns what `answer` settles to. @throws Error if that takes too long. `problem` says what has not happened. */
  inTime<T>(answer: Promise<T>, problem = 'ZooKeeper did not answer'): Promise<T> {
    const patienceMs = Math.min(4_000, Math.max(1_000, this.lease.timeoutMs / 2));
    return within(this.dependencies.clock, patienceMs, answer, problem);
  }

  private onConnected(): void {
    const { clock } = this.dependencies;
    const { timeoutMs } = this.client;
    this.relay.timeoutMs = timeoutMs;
    // The server has asked the leader about the session, or for a new one. So the leader has heard of it.
    this.lease = new SessionLease(clock, timeoutMs, this.relay.handshakeAt);
    // A blocked event loop before this moment does not concern the new connection.
    this.lastRunAt = clock.now();
    this.connected = true;
    this.changed();
    this.sendHeartbeats();
  }

  /** Sends a heartbeat now if there is a connection, and at regular intervals from now on. */
  private sendHeartbeats(): void {
    const { lease } = this;
    const { clock } = this.dependencies;
    this.heartbeatTimer?.cancel();
    this.heartbeatTimer = clock.setTimeout(() => {
      if (this.checkAlive()) this.sendHeartbeats();
    }, lease.timeoutMs / HEARTBEATS_PER_TIMEOUT);
    this.heartbeatTimer.unref();
    if (!this.connected) return;
    const sentAt = clock.uptime();
    const answered = (): void => {
      lease.answered(sentAt);
      this.changed();
    };
    this.client.sync().then(answered, () => undefined);
    const retries = [...this.retries];
    this.retries.clear();
    for (const retry of retries) retry();
  }

  /** Waits until `isTrue` returns true, or the session has ended. */
  private until(isTrue: () => boolean, problem: string): Promise<void> {
    const wait = async (): Promise<void> => {
      while (this.checkAlive() && !isTrue()) await new Promise<void>((resolve) => void this.waiting.push(resolve));
    };
    return this.inTime(wait(), problem);
  }

  private changed(): void {
    for (const resolve of this.waiting.splice(0)) resolve();
  }
}
