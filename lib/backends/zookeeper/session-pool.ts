import type { ZooKeeperSettings } from './zookeeper.options.js';
import type { SessionDependencies } from './session-dependencies.js';
import { ZooKeeperSession } from './zookeeper-session.js';

/**
 * How many bytes of paths a session may have. The server ends a session with one transaction that names all its nodes,
 * and one of more than a megabyte stops the whole ensemble (ZOOKEEPER-4306). After a lost connection, the driver names
 * all watched paths in one request, and the server refuses one of more than a megabyte. Most paths have about a hundred
 * bytes, the longest three thousand.
 */
const MAX_BYTES_PER_SESSION = 500_000;

/** The sessions of one backend. There is one, unless its claims need more room. */
export class SessionPool {
  private readonly sessions = new Set<ZooKeeperSession>();
  private opening: Promise<void> | undefined;
  /** Set once the backend is closed. */
  closed: Error | undefined;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly dependencies: SessionDependencies,
  ) {}

  /** A session that is connected now. undefined: there is none. */
  get connected(): ZooKeeperSession | undefined {
    return [...this.sessions].find((session) => session.isConnected);
  }

  /**
   * Returns a session with room for a node and a watch whose paths have `bytes` bytes, and reserves that room. Opens a
   * session if necessary, which may not be connected yet. By default, the session is for requests that need no room.
   */
  async reserve(bytes = 0): Promise<ZooKeeperSession> {
    for (;;) {
      if (this.closed !== undefined) throw this.closed;
      for (const session of this.sessions) {
        if (!session.checkAlive() || (bytes > 0 && session.load + bytes > MAX_BYTES_PER_SESSION)) continue;
        session.nodeBytes += bytes;
        return session;
      }
      this.opening ??= this.open().finally(() => (this.opening = undefined));
      await this.opening;
    }
  }

  /** Gives back the room of a node. Ends the session if it is no longer needed. */
  free(session: ZooKeeperSession, bytes: number): void {
    session.nodeBytes -= bytes;
    // The first session stays for the next lock, unless many of its watches are left from callers that have gone.
    const [first] = this.sessions;
    const isKept = session === first && session.load < MAX_BYTES_PER_SESSION / 2;
    if (session.nodeBytes === 0 && !isKept) session.end(new Error('the ZooKeeper session was no longer needed'));
  }

  async close(): Promise<void> {
    const reason = (this.closed = new Error('the ZooKeeper backend is closed'));
    await this.opening?.catch(() => undefined);
    await Promise.all([...this.sessions].map((session) => session.close(reason)));
  }

  private async open(): Promise<void> {
    const session = await ZooKeeperSession.open(this.settings, this.dependencies);
    if (this.closed !== undefined) session.end(this.closed);
    this.sessions.add(session);
    void session.ended.then(() => this.sessions.delete(session));
  }
}
