import { createBackendClosedError } from '../../errors/lock-config.error.js';
import type { TimerHandle } from '../../utils/clock.js';
import type { SessionDependencies } from './session-dependencies.js';
import { ZooKeeperSession } from './zookeeper-session.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';

/**
 * The maximum total length of a session's node paths, and also of its watched paths. Most paths have about 100 bytes,
 * and the longest have 3,000. The limit keeps two ZooKeeper protocol messages below one megabyte:
 *
 * - The server ends a session with one transaction that lists all its nodes. A transaction of more than a megabyte
 *   stops the whole ensemble (ZOOKEEPER-4306).
 * - After a reconnect, the driver lists all watched paths in one request. The server refuses a request of more than a
 *   megabyte.
 */
const MAX_BYTES_PER_SESSION = 500_000;

/** How long the sessions stay open after their last use, in milliseconds. */
const IDLE_TIMEOUT_MS = 5_000;

/**
 * The sessions of one backend. A further session is opened only when the others reach `MAX_BYTES_PER_SESSION`.
 *
 * Sessions that are not used for `IDLE_TIMEOUT_MS` are ended, because an open session sends heartbeats, and its driver
 * keeps the process alive.
 */
export class SessionPool {
  private readonly sessions = new Set<ZooKeeperSession>();
  private pendingOpen: Promise<void> | undefined;
  /** The error with which `reserve` rejects after the backend is closed. Undefined until then. */
  closeReason: Error | undefined;
  /** The monotonic time at which a session was last reserved, or a node was last freed. */
  private lastUsedAt = -Infinity;
  private idleTimer: TimerHandle | undefined;

  /** @param cleanUp Sends the last requests before idle sessions are ended. It must not reject. */
  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly dependencies: SessionDependencies,
    private readonly cleanUp: () => Promise<void>,
  ) {}

  /** A session that is currently connected, or undefined if there is none. */
  get connectedSession(): ZooKeeperSession | undefined {
    return [...this.sessions].find((session) => session.isConnected);
  }

  /**
   * Returns a session that has enough capacity, and reserves that capacity. Opens a new session if necessary, so the
   * returned session may not be connected yet.
   *
   * @param bytes The path length of the node that the caller will create and watch. The default, 0, is for requests
   * that create no claim.
   */
  async reserve(bytes = 0): Promise<ZooKeeperSession> {
    for (;;) {
      if (this.closeReason !== undefined) throw this.closeReason;
      for (const session of this.sessions) {
        if (!session.checkAlive() || (bytes > 0 && session.usedBytes + bytes > MAX_BYTES_PER_SESSION)) continue;
        session.nodeBytes += bytes;
        this.recordUse();
        return session;
      }
      this.pendingOpen ??= this.openSession().finally(() => (this.pendingOpen = undefined));
      await this.pendingOpen;
    }
  }

  /** Frees the capacity that was reserved for a node, and ends the session if it is no longer needed. */
  free(session: ZooKeeperSession, bytes: number): void {
    session.nodeBytes -= bytes;
    this.recordUse();
    // A session without nodes is ended. The exception is the first session, which stays open for the next lock unless
    // unused watches take up at least half of its capacity. A watch cannot be removed, so only ending the session frees
    // that capacity.
    const [first] = this.sessions;
    const shouldStayOpen = session === first && session.usedBytes < MAX_BYTES_PER_SESSION / 2;
    if (session.nodeBytes === 0 && !shouldStayOpen)
      session.end(new Error('the ZooKeeper session was no longer needed'));
  }

  async close(): Promise<void> {
    const reason = (this.closeReason = createBackendClosedError('zookeeper'));
    this.idleTimer?.cancel();
    await this.pendingOpen?.catch(() => undefined);
    for (const session of this.sessions) session.end(reason);
    await Promise.all([...this.sessions].map(({ ended }) => ended));
  }

  private get isIdle(): boolean {
    const now = this.dependencies.clock.now();
    return now >= this.lastUsedAt + IDLE_TIMEOUT_MS && [...this.sessions].every((session) => session.isIdle);
  }

  private recordUse(): void {
    this.lastUsedAt = this.dependencies.clock.now();
    if (this.idleTimer === undefined) this.scheduleIdleCheck();
  }

  private scheduleIdleCheck(): void {
    if (this.closeReason !== undefined) return;
    const { clock } = this.dependencies;
    const remainingMs = this.lastUsedAt + IDLE_TIMEOUT_MS - clock.now();
    this.idleTimer = clock.setTimeout(() => void this.endIfIdle(), remainingMs > 0 ? remainingMs : IDLE_TIMEOUT_MS);
    this.idleTimer.unref();
  }

  private async endIfIdle(): Promise<void> {
    if (this.isIdle) await this.cleanUp();
    // Check again, because a call may have arrived during the cleanup.
    if (!this.isIdle && this.sessions.size > 0) return this.scheduleIdleCheck();
    this.idleTimer = undefined;
    // Close the driver first. Otherwise it would see a lost connection, which it cannot handle while a child process
    // has inherited its socket.
    const reason = new Error('the ZooKeeper session was no longer needed');
    for (const session of this.sessions) session.end(reason, { immediately: true });
  }

  private async openSession(): Promise<void> {
    const session = await ZooKeeperSession.open(this.settings, this.dependencies);
    if (this.closeReason !== undefined) session.end(this.closeReason);
    this.sessions.add(session);
    void session.ended.then(() => this.sessions.delete(session));
  }
}
