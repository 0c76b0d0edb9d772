import type { EventEmitter } from 'node:events';
import { notSent, NotSentError } from '../../../errors/not-sent.error.js';
import { WaitGroup } from '../../../core/utils/wait-group.js';
import { classified, factsOf, type FinalErrors } from './classify-error.js';

/** A statement, which is a transaction of its own. */
export interface Statement {
  /** Set if locks use it all the time, so that the server should keep its plan. */
  readonly name?: string;
  readonly text: string;
  readonly values: unknown[];
}

export interface PoolSettings<Pool> {
  /** A pool of the application, or the URL for a pool of its own. */
  readonly source: Pool | string;
  /** For each connection and each answer. */
  readonly timeoutMs: number;
  /** Creates the table, if the store may do that. */
  readonly createTable: string | undefined;
}

/** Takes the result of a call of `pg` or `mysql2`. */
export type Done<T> = (error?: unknown, result?: T) => void;

/** When each connection was opened or has last answered. All stores on a pool share its connections. */
const answeredAt = new WeakMap<object, number>();

/** Notes that a connection works: it was just opened, or has answered. */
export function noteAnswer(connection: object): void {
  answeredAt.set(connection, performance.now());
}

/**
 * Sends statements over the connections of a pool, which the application may use, too.
 *
 * A firewall or a host that restarts may forget all open connections and tell no client. A call on each of them waits
 * for its whole timeout, and locks are lost meanwhile. So after a call without an answer, a connection is used only if
 * it was opened or has answered since that call was sent. The others are closed.
 */
export abstract class SqlPool<Pool extends EventEmitter, Connection extends object> {
  protected abstract readonly name: string;
  protected abstract readonly finalErrors: FinalErrors;
  /** The code of the error for a table that does not exist. */
  protected abstract readonly noTable: string;
  protected readonly pool: Pool;
  /** Whether the store has created the pool. */
  protected readonly isOwn: boolean;
  private readonly running = new WaitGroup();
  private failedSince = -Infinity;
  private closing: Promise<void> | undefined;

  /** The pool has the `listeners` until the store is closed. */
  constructor(
    readonly settings: PoolSettings<Pool>,
    createPool: (url: string, timeoutMs: number) => Pool,
    private readonly listeners: Readonly<Record<string, Parameters<EventEmitter['on']>[1]>>,
  ) {
    const { source, timeoutMs } = settings;
    this.isOwn = typeof source === 'string';
    this.pool = typeof source === 'string' ? createPool(source, timeoutMs) : source;
    // Many stores may use the pool.
    this.pool.setMaxListeners(this.pool.getMaxListeners() + 1);
    for (const [event, listener] of Object.entries(listeners)) this.pool.on(event, listener);
  }

  /**
   * Returns the answer of the client, or rejects with an error as the core needs it. Creates the table when it is missing,
   * and not before, because that needs a permission of its own.
   */
  run<Answer>(statement: Statement): Promise<Answer> {
    return this.send<Answer>(statement).catch(async (error: Error) => {
      const { createTable } = this.settings;
      if (createTable === undefined || factsOf(error.cause).code !== this.noTable) throw error;
      await this.send({ text: createTable, values: [] });
      return this.send<Answer>(statement);
    });
  }

  /** Resolves when all connections are back in the pool. Leaves the pool as it was, or ends a pool of its own. */
  close(): Promise<void> {
    return (this.closing ??= this.running.wait().then(async () => {
      if (this.isOwn) await this.endPool();
      for (const [event, listener] of Object.entries(this.listeners)) this.pool.off(event, listener);
      this.pool.setMaxListeners(this.pool.getMaxListeners() - 1);
    }));
  }

  private async send<T>(statement: Statement): Promise<T> {
    // A pool that is being ended may never answer.
    if (this.closing !== undefined && this.isOwn) throw new NotSentError(new Error('the store is closed'));
    this.running.add();
    try {
      const connection = await this.borrow();
      const result = await this.ask<T>(connection, statement);
      this.giveBack(connection, true);
      return result;
    } finally {
      this.running.done();
    }
  }

  /** Sends a statement on a connection, and gives the connection back if that fails. */
  protected async ask<T>(connection: Connection, statement: Statement): Promise<T> {
    const sentAt = performance.now();
    try {
      const start = (done: Done<unknown>): void => this.query(connection, statement, done);
      return (await resultOf(start, this.settings.timeoutMs, 'the server did not answer')) as T;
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
  protected abstract query(connection: Connection, statement: Statement, done: Done<unknown>): void;
  protected abstract endPool(): Promise<void>;

  private async connection(): Promise<Connection> {
    try {
      const problem = 'the pool provided no free or new connection';
      // The pool may still provide it after that.
      const late = (connection: Connection): void => this.giveBack(connection, true);
      return await resultOf((done) => this.connect(done), this.settings.timeoutMs, problem, late);
    } catch (error) {
      throw notSent(classified(this.name, this.finalErrors, error));
    }
  }
}

/**
 * Returns the result of a function with a Node callback. Rejects with `<problem> within <timeoutMs> ms` if it comes
 * later, and then passes it to `late`.
 */
export function resultOf<T>(
  start: (done: Done<T>) => void,
  timeoutMs: number,
  problem: string,
  late: (result: T) => void = () => undefined,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      reject(new Error(`${problem} within ${timeoutMs} ms`));
    }, timeoutMs);
    start((error, result) => {
      clearTimeout(timer);
      if (error) reject(error);
      else if (isLate) late(result!);
      else resolve(result!);
    });
  });
}
