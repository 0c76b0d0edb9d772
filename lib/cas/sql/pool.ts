import { notSent, NotSentError } from '../../core/errors.js';
import { Unfinished } from '../../core/runtime.js';
import { classified, factsOf, type FinalErrors } from '../stores/final-errors.js';
import { resultOf } from '../stores/timeouts.js';

/** When each connection was opened or has last answered. All stores on a pool share its connections. */
const answeredAt = new WeakMap<object, number>();

/** Notes that a connection works: it was just opened, or has answered. */
export function noteAnswer(connection: object): void {
  answeredAt.set(connection, performance.now());
}

/** Takes the result of a call of `pg` or `mysql2`. */
export type Done<T> = (error: unknown, result?: T) => void;

/**
 * Sends statements over the connections of a pool, which the application may use, too.
 *
 * A firewall or a host that restarts may forget all open connections and tell no client. A call on each of them waits
 * for its whole timeout, and locks are lost meanwhile. So after a call without an answer, a connection is used only if
 * it was opened or has answered since that call was sent. The others are closed.
 */
export abstract class SqlPool<Connection extends object> {
  protected abstract readonly name: string;
  protected abstract readonly finalErrors: FinalErrors;
  private readonly running = new Unfinished();
  private failedSince = -Infinity;
  private closing: Promise<void> | undefined;

  /** `timeoutMs` is for each connection and each answer. `isOwn`: the store has created the pool. */
  constructor(
    readonly timeoutMs: number,
    protected readonly isOwn: boolean,
  ) {}

  /** Resolves when all connections are back in the pool. Ends a pool of its own. */
  close(): Promise<void> {
    this.closing ??= this.running.none().then(() => this.end());
    return this.closing;
  }

  /** Sends a statement. Rejects with an error as the core needs it. */
  protected async send<T>(start: (connection: Connection, done: Done<T>) => void): Promise<T> {
    // A pool that is being ended may never answer.
    if (this.closing !== undefined && this.isOwn) throw new NotSentError(new Error('the store is closed'));
    this.running.begin();
    try {
      const connection = await this.borrow();
      const result = await this.ask<T>(connection, (done) => start(connection, done));
      this.giveBack(connection, true);
      return result;
    } finally {
      this.running.end();
    }
  }

  /** Sends a statement on a connection, and gives the connection back if that fails. */
  protected async ask<T>(connection: Connection, start: (done: Done<T>) => void): Promise<T> {
    const sentAt = performance.now();
    try {
      return await resultOf(start, this.timeoutMs, 'the server did not answer');
    } catch (error) {
      const isUsable = this.isRefusal(factsOf(error).code);
      if (!isUsable) this.failedSince = Math.max(this.failedSince, sentAt);
      this.giveBack(connection, isUsable);
      throw classified(this.name, this.finalErrors, error);
    }
  }

  /** Takes a connection that is not in a transaction from the pool. The caller gives it back. */
  protected async borrow(): Promise<Connection> {
    let suspect: Connection | undefined;
    for (;;) {
      const connection = await this.connection().catch((error: Error) => {
        // This may be the last connection that works, to a server that accepts no new ones.
        if (suspect !== undefined) return suspect;
        throw error;
      });
      if (suspect !== undefined && suspect !== connection) this.giveBack(suspect, false);
      const isSuspect = suspect !== connection && (answeredAt.get(connection) ?? -Infinity) < this.failedSince;
      suspect = isSuspect ? connection : undefined;
      if (isSuspect) continue;
      if (await this.isFree(connection)) return connection;
      // The application returned it in the middle of a transaction. A rollback would undo the writes of the locks, too.
      this.giveBack(connection, false);
    }
  }

  /** Asks the pool for a connection. */
  protected abstract connect(done: Done<Connection>): void;
  /** Returns whether the connection is in no transaction. Gives it back if it rejects. */
  protected abstract isFree(connection: Connection): boolean | Promise<boolean>;
  /** Returns whether an error with this code is the answer of a server that can be asked again. */
  protected abstract isRefusal(code: string): boolean;
  /** Returns a connection to the pool. One that is not usable is closed, because it may be dead or busy. */
  protected abstract giveBack(connection: Connection, isUsable: boolean): void;
  /** Leaves the pool as it was. Ends a pool of its own. */
  protected abstract end(): Promise<void>;

  private async connection(): Promise<Connection> {
    try {
      const problem = 'the pool provided no free or new connection';
      // The pool may still provide it after that.
      const late = (connection: Connection): void => this.giveBack(connection, true);
      return await resultOf((done) => this.connect(done), this.timeoutMs, problem, late);
    } catch (error) {
      throw notSent(classified(this.name, this.finalErrors, error));
    }
  }
}
