import { setTimeout as sleep } from 'node:timers/promises';

/** The pause between two attempts to cancel the same statement, in milliseconds. */
const CANCEL_INTERVAL_MS = 500;

/**
 * The connections whose statements have timed out. A server does not notice a closed socket while a statement waits, so
 * closing such a connection would leave its session behind, and the pool would open another one. Each connection
 * therefore stays checked out of its pool until its statement has ended on the server.
 *
 * | Observation                                                 | Consequence                        |
 * | ----------------------------------------------------------- | ---------------------------------- |
 * | The connection responds or fails                            | It is closed                       |
 * | The server does not run the statement: the connection died  | It is closed                       |
 * | The server still runs the statement, or cannot be reached   | The statement is canceled again    |
 *
 * An abandoned connection is never used again, so a cancellation that arrives late cannot hit another statement.
 */
export class AbandonedConnections<Connection extends object> {
  /** The functions to call after each connection has been closed. */
  private readonly callbacks = new Map<Connection, (() => void)[]>();
  private isCanceling = false;

  /**
   * @param cancelStatements Cancels the statements of the connections, and returns those connections whose statements
   * the server was still running. Rejects if the server cannot be reached.
   */
  constructor(
    private readonly cancelStatements: (connections: readonly Connection[]) => Promise<readonly Connection[]>,
    private readonly closeConnection: (connection: Connection) => void,
  ) {}

  get size(): number {
    return this.callbacks.size;
  }

  /** Adds a connection, and starts to cancel its statement. */
  add(connection: Connection): void {
    this.callbacks.set(connection, []);
    if (!this.isCanceling) void this.cancelUntilEmpty();
  }

  /** Calls `callback` when the connection has been closed, or at once if the connection is not abandoned. */
  afterClose(connection: Connection, callback: () => void): void {
    const callbacks = this.callbacks.get(connection);
    if (callbacks === undefined) callback();
    else callbacks.push(callback);
  }

  /** Closes the connection if it is abandoned. */
  close(connection: Connection): void {
    const callbacks = this.callbacks.get(connection);
    if (callbacks === undefined) return;
    this.callbacks.delete(connection);
    this.closeConnection(connection);
    for (const callback of callbacks) callback();
  }

  /** Closes all connections without waiting for the server. */
  closeAll(): void {
    for (const connection of this.callbacks.keys()) this.close(connection);
  }

  /** Makes one attempt at a time, which limits the number of extra connections. */
  private async cancelUntilEmpty(): Promise<void> {
    this.isCanceling = true;
    while (this.callbacks.size > 0) {
      const connections = [...this.callbacks.keys()];
      const running = await this.cancelStatements(connections).catch(() => connections);
      for (const connection of connections) if (!running.includes(connection)) this.close(connection);
      if (running.length > 0) await sleep(CANCEL_INTERVAL_MS, undefined, { ref: false });
    }
    this.isCanceling = false;
  }
}
