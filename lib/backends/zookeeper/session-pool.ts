import type { ZooKeeperSettings } from './zookeeper.options.js';
import type { SessionDependencies } from './session-dependencies.js';
import { ZooKeeperSession } from './zookeeper-session.js';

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

/** The sessions of one backend. A further session is opened only when the others reach `MAX_BYTES_PER_SESSION`. */
export class SessionPool {
  private readonly sessions = new Set<ZooKeeperSession>();
  private pendingOpen: Promise<void> | undefined;
  /** The error with which `reserve` rejects after the backend is closed. Undefined until then. */
  closeReason: Error | undefined;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly dependencies: SessionDependencies,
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
        return session;
      }
      this.pendingOpen ??= this.openSession().finally(() => (this.pendingOpen = undefined));
      await this.pendingOpen;
    }
  }

  /** Frees the capacity that was reserved for a node, and ends the session if it is no longer needed. */
  free(session: ZooKeeperSession, bytes: number): void {
    session.nodeBytes -= bytes;
    // A session without nodes is ended. The exception is the first session, which stays open for the next lock unless
    // unused watches take up at least half of its capacity. A watch cannot be removed, so only ending the session frees
    // that capacity.
    const [first] = this.sessions;
    const shouldStayOpen = session === first && session.usedBytes < MAX_BYTES_PER_SESSION / 2;
    if (session.nodeBytes === 0 && !shouldStayOpen)
      session.end(new Error('the ZooKeeper session was no longer needed'));
  }

  async close(): Promise<void> {
    const reason = (this.closeReason = new Error('the ZooKeeper backend is closed'));
    await this.pendingOpen?.catch(() => undefined);
    await Promise.all([...this.sessions].map((session) => session.close(reason)));
  }

  private async openSession(): Promise<void> {
    const session = await ZooKeeperSession.open(this.settings, this.dependencies);
    if (this.closeReason !== undefined) session.end(this.closeReason);
    this.sessions.add(session);
    void session.ended.then(() => this.sessions.delete(session));
  }
}
