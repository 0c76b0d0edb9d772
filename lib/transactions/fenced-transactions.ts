import { AsyncLocalStorage } from 'node:async_hooks';
import { INTERNALS } from '../core/internals.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { quote } from '../errors/messages.js';
import type { Lock } from '../core/lock.interface.js';
import { LockManager } from '../core/lock-manager.js';
import type { TransactionRunner } from '../core/lock-options.interface.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { MemoryBackend } from '../backends/memory/index.js';
import { causesOf, says } from './database-errors.js';
import { Fence, type FenceOptions, missingTable, type Query } from './fence.js';
import { fenceTableSql } from './fence.sql.js';

/** Options of FencedTransactions: how your application works with transactions. */
export interface FencedTransactionsOptions extends FenceOptions {
  /** Runs `body` in a new transaction. Commits if it resolves, and rolls back if it rejects. */
  readonly run: <T>(body: () => Promise<T>) => Promise<T>;
  /** Runs a statement in the transaction of the running code, or without one if there is none. */
  readonly query: Query;
  /**
   * Returns whether the running code is inside an open transaction, whatever other code does. After the end of a transaction
   * it must return false, also in code that the transaction has started and did not await, such as the listener of an event.
   */
  readonly isActive: () => boolean;
  /**
   * How many times a transaction is run again, under the same lock, if the database reports a serialization failure or a
   * deadlock. The locked method is called each time, so it must not have effects outside of the database. Default: 0.
   */
  readonly retries?: number | undefined;
  /**
   * Creates the table in each database where a transaction finds none. That needs the right to create tables. Default: false.
   */
  readonly createTable?: boolean | undefined;
  /**
   * Reaction if code asks for a lock inside an open transaction. The lock would be released before the commit, so the
   * next holder would read old data. With `transaction: true`, such a call always fails. Default: `'error'`.
   * - `'error'`: the call fails with LockConfigError.
   * - `'warn'`: it gets the lock. The first such call of a process causes a warning of Node.
   * - `'allow'`: it gets the lock.
   */
  readonly insideTransaction?: 'error' | 'warn' | 'allow' | undefined;
}

const ADVICE_FOR_LISTENERS = 'If an event has called this code, emit the event after the commit.';

/** How long a transaction in SQLite waits for earlier ones. The same as the default of `waitMs`. */
const MAX_TURN_MS = 20_000;

const OPTIONS: Record<keyof FencedTransactionsOptions, true> = {
  run: true,
  query: true,
  isActive: true,
  dialect: true,
  table: true,
  retries: true,
  createTable: true,
  insideTransaction: true,
};

/**
 * Runs locked code in database transactions that are right even if the lock is lost: give it to LockModule as
 * `transactions`, and set `transaction: true` in `@Locked` or `run`.
 *
 * The lock is acquired first, without a connection of the database. The first statement of the transaction stores the
 * fencing token, so the database refuses the transaction if a later holder came first. The last one finds out whether the
 * database has undone the transaction after an error that the code caught. The lock is checked once more before the commit,
 * and released after it. With SQLite, transactions take turns: a call that has waited for 20 seconds, or has lost its lock
 * meanwhile, fails before its body runs.
 *
 * @throws LockConfigError if an option is wrong.
 */
export class FencedTransactions implements TransactionRunner {
  private hasWarned = false;
  /**
   * The fencing tokens that the transaction around the running code began with, by key. A nested call for these keys joins
   * it. Empty once the body has ended, because code that it did not await may still run.
   */
  private readonly stored = new AsyncLocalStorage<Map<string, bigint>>();
  /** Whether `query` has returned rows. Until then, it is asked for some before the body runs. */
  private hasReturnedRows = false;
  /** The lock that transactions in SQLite take turns with. */
  private readonly turns = new LockManager({ backend: new MemoryBackend(), name: 'sqlite' });

  constructor(private readonly options: FencedTransactionsOptions) {
    assertKnownOptions(options, OPTIONS);
    const { dialect = 'postgres', retries = 0, insideTransaction = 'error' } = options;
    for (const name of ['run', 'query', 'isActive'] as const)
      check(name, typeof options[name] === 'function', 'a function');
    check('dialect', ['postgres', 'mysql', 'sqlite'].includes(dialect), "'postgres', 'mysql' or 'sqlite'");
    check('retries', Number.isInteger(retries) && retries >= 0, 'a whole number');
    check('insideTransaction', ['error', 'warn', 'allow'].includes(insideTransaction), "'error', 'warn' or 'allow'");
  }

  assertNotInTransaction(key: string): void {
    const { isActive, insideTransaction = 'error' } = this.options;
    if (insideTransaction === 'allow' || this.hasWarned || !isActive()) return;
    const problem =
      `Lock ${quote(key)} was requested inside an open transaction, so it would be released before the commit, and the next ` +
      'holder would read old data. Request it before the transaction begins: put @Locked above @Transactional(), and ' +
      'LockInterceptor before an interceptor that opens transactions. Or let the outer @Locked with transaction: true lock ' +
      `this key too, and set reentrant: true here. ${ADVICE_FOR_LISTENERS}`;
    if (insideTransaction === 'error') throw new LockConfigError(problem, key);
    this.hasWarned = true;
    process.emitWarning(problem, 'LockTransactionWarning');
  }

  async run<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    if (this.isCovered(lock)) return body();
    if (this.options.isActive()) {
      throw new LockConfigError(
        `Lock ${quote(lock.key)} with transaction: true was requested inside an open transaction that does not begin with its ` +
          'fencing token, so the database could not refuse a late writer. Lock this key in the method that opens the ' +
          `transaction: set transaction: true in its @Locked, and remove @Transactional(). ${ADVICE_FOR_LISTENERS}`,
        lock.key,
      );
    }
    return this.options.dialect === 'sqlite' ? this.inTurn(lock, body) : this.begin(lock, body);
  }

  /**
   * Clients such as TypeORM have one connection for SQLite. A second transaction would be a part of the first one, and would
   * be rolled back with it.
   */
  private async inTurn<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    const turn = await this.turns.tryAcquire('transaction', { waitMs: MAX_TURN_MS, signal: lock.signal });
    if (turn === null) {
      const advice =
        'SQLite runs one transaction at a time, and an earlier one has not ended. Its method may hang, or wait for this call.';
      throw new LockNotAcquiredError(lock.key, { waitedMs: MAX_TURN_MS, ahead: 1, advice });
    }
    try {
      return await this.begin(lock, body);
    } finally {
      await turn.release();
    }
  }

  private async begin<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    const { run, query, retries = 0 } = this.options;
    const fence = new Fence(lock, query, this.options);
    await this.withTable(fence, () => fence.raiseShared());
    const fenced = async (): Promise<T> => {
      await fence.raiseExclusive();
      if (!this.hasReturnedRows) await fence.checkExclusive();
      this.hasReturnedRows = true;
      const tokens = new Map(lock.fencingTokens);
      const value = await this.stored.run(tokens, body).finally(() => tokens.clear());
      await fence.checkAll();
      // A jump of the clock alone must not undo the work.
      if (!lock.held) await lock[INTERNALS].renewAndWait();
      lock.assertHeld();
      return value;
    };
    for (let left = retries; ; left -= 1) {
      try {
        return await this.withTable(fence, () => run(fenced));
      } catch (error) {
        if (left <= 0 || !says(error, 'conflict')) throw error;
      }
    }
  }

  /** Returns whether the lock is one that the transaction around the running code began with. */
  private isCovered(lock: Lock): boolean {
    const stored = this.stored.getStore();
    // Another caller of a shared claim has the same token, but is not awaited.
    return lock[INTERNALS].isReentered && [...lock.fencingTokens].every(([key, token]) => stored?.get(key) === token);
  }

  /** Runs `attempt`, and once more if the fence found no table. The body has not run by then. */
  private async withTable<T>(fence: Fence, attempt: () => Promise<T>): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      const isMissing = causesOf(error).some((cause) => cause === fence.missingTable);
      if (!this.options.createTable || !isMissing) throw error;
    }
    await this.createTable();
    return attempt();
  }

  /** Uses a transaction, because `run` may choose the database or the schema. */
  private async createTable(): Promise<void> {
    const { run, query, dialect = 'postgres', table } = this.options;
    const create = (): Promise<unknown> => run(() => query(fenceTableSql(dialect, table), []));
    try {
      // PostgreSQL rejects all but one of the processes that create a table at the same time, once it exists.
      await create().catch(create);
    } catch (error) {
      if (!says(error, 'creationDenied')) throw error;
      throw missingTable(this.options, 'Grant the user of the database the right to create tables', error);
    }
  }
}

function check(name: string, isRight: boolean, expected: string): void {
  if (!isRight) throw new LockConfigError(`FencedTransactions: ${name} must be ${expected}`);
}
