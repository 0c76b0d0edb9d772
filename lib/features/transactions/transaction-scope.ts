import { LockConfigError } from '../../errors/lock-config.error.js';
import { isLockError } from '../../errors/lock.error.js';
import { quote } from '../../errors/messages.js';
import { systemClock } from '../../utils/clock.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { ConnectionSlot } from './connection-budget.js';
import { isDatabaseError } from './database-errors.js';
import { Deferred } from './deferred.js';
import { failCurrentCall } from './fail-current-call.js';
import type { SqlDialect } from './fence.sql.js';
import { checkIsolationLevel, checkStatement, REFUSALS } from './refusals.js';
import {
  type AfterCommitTask,
  type LockedTransaction,
  runInTransactionContext,
  warnOfDroppedTask,
} from './transaction-context.js';

/** How long a transaction may send no statement while a query waits for it. It probably waits for that query then. */
const MAX_IDLE_MS = 20_000;

/** How long a transaction may be idle before it counts as stalled. The usual timeouts of HTTP calls are shorter. */
const STALLED_AFTER_MS = 60_000;

const EMPTY_QUEUE: Promise<void> = Promise.resolve();

/**
 * Runs a callback in a transaction of the ORM, which commits if the callback resolves. `Handle` is the ORM's object for
 * an open transaction.
 *
 * @internal
 */
export type Begin<Handle> = (callback: (handle: Handle) => Promise<unknown>) => PromiseLike<unknown>;

/**
 * Runs a callback outside the async context in which another package keeps a transaction.
 *
 * @internal
 */
export type Leave = <T>(callback: () => T, isCommitted: boolean) => T;

/**
 * What a transaction shares with its inner transactions. Timers and sockets keep it alive through their async context,
 * so it must not refer to the lock or to the call.
 *
 * @internal
 */
export interface TransactionSettings {
  /** The client of the transaction contexts. */
  readonly client: object;
  readonly key: string;
  readonly fencingTokens: ReadonlyMap<string, bigint>;
  readonly dialect: SqlDialect | undefined;
  /** The isolation level in the spelling of the ORM, or undefined if it is the default of the database. */
  readonly isolationLevel: unknown;
  /** The time after which the ORM ends the transaction without waiting for the body, if it does that. */
  readonly timeoutMs: number | undefined;
  readonly leave: Leave | undefined;
  /** Whether the queries of the client reach the router. */
  readonly isHooked: boolean;
  /** Is undefined unless the transaction holds a connection of a pool. */
  readonly slot: ConnectionSlot | undefined;
}

/**
 * What the body of a transaction is.
 *
 * | Kind        | The body                                    | Other statements | If its parent's body ends first |
 * | ----------- | ------------------------------------------- | ---------------- | ------------------------------- |
 * | `callback`  | is code of the application                  | wait for it      | the parent fails                |
 * | `batch`     | is a list of statements                     | wait for it      | the parent waits for it         |
 * | `operation` | is one call of the ORM, such as `save()`    | run in between   | the parent waits for it         |
 *
 * @internal
 */
export type TransactionKind = 'callback' | 'batch' | 'operation';

/**
 * What a query or an inner transaction needs in order to join.
 *
 * @internal
 */
export interface Requirements {
  /** One of REFUSALS, if it can never join. */
  readonly refusal?: string | undefined;
  /** The text of a statement, if it is a string. */
  readonly sql?: unknown;
  /** The isolation level that it asks for, in the spelling of the ORM. */
  readonly isolationLevel?: unknown;
}

/**
 * The statements of the fence, which run before the body and after its last statement.
 *
 * @internal
 */
export interface FenceSteps<Handle> {
  enter(scope: TransactionScope<Handle>): Promise<void>;
  check(scope: TransactionScope<Handle>): Promise<void>;
}

/**
 * A transaction of a locked method, or an inner transaction of it. It decides what happens to each query of its body.
 *
 * | State         | Meaning                                           | A new query                             |
 * | ------------- | ------------------------------------------------- | --------------------------------------- |
 * | `open`        | the body runs                                     | joins, or is refused                    |
 * | `closing`     | the body has returned; statements are in flight   | waits for the outcome                   |
 * | `committing`  | the fence has been checked, and nothing can abort | waits for the outcome                   |
 * | `committed`   |                                                   | goes to the parent, or to the pool      |
 * | `rolled-back` | it is rolled back, or about to be                 | is refused, however late it is          |
 *
 * Statements are sent one at a time. So none is on its way when the database has ended the transaction after a
 * deadlock, and a rollback waits for one statement at most. A savepoint takes one turn in the queue of its parent, so
 * that its rollback cannot undo the statements of other code.
 *
 * @internal
 */
export class TransactionScope<Handle> implements LockedTransaction {
  private state: 'open' | 'closing' | 'committing' | 'committed' | 'rolled-back' = 'open';
  /** Why the state is `rolled-back`, until `run` has ended. */
  private failure: unknown;
  private openHandle: Handle | undefined;
  /** Resolves when all statements and inner transactions that have joined so far have ended. */
  private queue = EMPTY_QUEUE;
  /** How many entries of the queue are inner transactions. */
  private queuedTransactions = 0;
  private readonly children = new Set<TransactionScope<Handle>>();
  private readonly tasks: AfterCommitTask[] = [];
  /** Ends the wait for the body, while there is one. */
  private stopWaitingForBody: (() => void) | undefined;
  private readonly ended = new Deferred();
  /** Whether a statement other than SELECT has succeeded, and has not been undone. */
  private hasWritten = false;
  private hasBodyEnded = false;
  private hasRunEnded = false;
  private hasWarned = false;
  /** When the last statement ended, or Infinity while one is in flight. Only the root has this value. */
  private idleSince = systemClock.now();
  /** When the ORM's timeout ends the transaction. */
  private expiresAt = Infinity;
  private sentStatements = 0;
  /** The outermost transaction. */
  readonly root: TransactionScope<Handle>;

  constructor(
    readonly settings: TransactionSettings,
    private readonly parent?: TransactionScope<Handle>,
    private readonly kind: TransactionKind = 'callback',
  ) {
    this.root = parent?.root ?? this;
  }

  get isOpen(): boolean {
    return this.state === 'open';
  }

  get isRolledBack(): boolean {
    return this.state === 'rolled-back' || this.parent?.isRolledBack === true;
  }

  /** Whether the code of this transaction is work that its method has left running. */
  get isLeftOver(): boolean {
    return !this.isOpen && this.root.hasBodyEnded;
  }

  /** Whether the ORM's timeout has passed. Only the root has this value. */
  get hasExpired(): boolean {
    return systemClock.now() >= this.expiresAt;
  }

  /** Whether the router has seen no statement for a long time. Only the root has this value. */
  get isStalled(): boolean {
    return systemClock.now() >= this.idleSince + STALLED_AFTER_MS;
  }

  /** The ORM's object for this transaction. */
  get handle(): Handle {
    if (this.openHandle === undefined) throw this.createError(REFUSALS.ended);
    return this.openHandle;
  }

  /** How many statements this transaction and its inner transactions have sent. Only the root has this value. */
  get statementCount(): number {
    return this.sentStatements;
  }

  /**
   * Runs `body` in a transaction that `begin` opens. If `body` has started, this method waits for it, even if the
   * transaction ends earlier. It resolves only after the commit.
   *
   * @param begin Is undefined for an inner transaction without a savepoint, whose parent then fails with it.
   * @throws the error of `body`, and otherwise the first reason for the rollback.
   */
  async run<T>(
    begin: Begin<Handle> | undefined,
    body: (scope: TransactionScope<Handle>) => T | PromiseLike<T>,
    fence?: FenceSteps<Handle>,
  ): Promise<T> {
    const { parent } = this;
    let work: Promise<T> | undefined;
    const startBody = (): Promise<T> => (work = this.runAsMember(async () => body(this)));
    const transact = (): Promise<void> => this.transact(begin, (handle) => this.runSteps(handle, startBody, fence));
    try {
      await (parent === undefined || this.kind === 'operation' ? transact() : parent.enqueue(transact, true));
      if (work !== undefined && this.state === 'committed') return await work;
      await work;
      throw this.failure;
    } finally {
      this.failure = undefined;
      this.hasRunEnded = true;
    }
  }

  /** Runs `body` in an inner transaction of this open transaction, as `run` does. */
  async runInner<T>(
    kind: TransactionKind,
    savepoint: Begin<Handle> | undefined,
    body: (scope: TransactionScope<Handle>) => T | PromiseLike<T>,
  ): Promise<T> {
    if (kind === 'callback' && this.hasInnerCallback) throw this.refuse(REFUSALS.concurrent);
    const child = new TransactionScope(this.settings, this, kind);
    this.children.add(child);
    return child.run(savepoint, body);
  }

  /**
   * Calls `join` with the transaction that a query of this transaction's code belongs to, or `fallback` if the query
   * no longer belongs to any.
   *
   * @param bound The transaction whose ORM object the code has used, if any. It is this one or an ancestor.
   * @throws LockConfigError or LockLostError if the query is refused.
   */
  async route<T>(
    bound: TransactionScope<Handle> | undefined,
    join: (scope: TransactionScope<Handle>) => T | PromiseLike<T>,
    fallback: () => T | PromiseLike<T>,
  ): Promise<T> {
    if (this.state === 'open') return join(this);
    if (bound === this) {
      this.assertNotRolledBack();
      throw this.createError(REFUSALS.ended);
    }
    if (this.isUndecided) await this.ended.promise;
    if (this.isRefusing) throw this.createRolledBackError();
    return this.parent === undefined ? fallback() : this.parent.route(bound, join, fallback);
  }

  /** Rolls the whole transaction back and throws if this transaction cannot meet the requirements. */
  assertAllowed({ refusal, sql, isolationLevel }: Requirements): void {
    const { dialect, isolationLevel: actualLevel } = this.settings;
    const reason =
      refusal ??
      (typeof sql === 'string' ? checkStatement(sql, dialect) : undefined) ??
      (isolationLevel === undefined ? undefined : checkIsolationLevel(isolationLevel, actualLevel, dialect));
    if (reason !== undefined) throw this.refuse(reason);
  }

  /** Sends a statement in this open transaction, when all earlier statements have ended. */
  send<T>(statement: (handle: Handle) => T | PromiseLike<T>, sql?: unknown): Promise<T> {
    const { root } = this;
    return this.enqueue(async () => {
      this.assertNotRolledBack();
      root.sentStatements += 1;
      root.idleSince = Infinity;
      try {
        const result = await this.runAsOrm(async () => statement(this.handle));
        this.hasWritten ||= typeof sql !== 'string' || !/^\s*select\b/i.test(sql);
        return result;
      } catch (error) {
        // MySQL has ended the transaction, and would commit each further statement.
        if (this.settings.dialect === 'mysql' && isDatabaseError(error, 'conflict')) root.abort(error);
        throw error;
      } finally {
        root.idleSince = systemClock.now();
      }
    });
  }

  /**
   * Waits until the outermost transaction has been committed or rolled back.
   *
   * @throws LockConfigError if the transaction stays idle.
   */
  async waitForEnd(): Promise<void> {
    const { ended } = this.root;
    if (await this.staysIdleBefore(ended.promise)) throw this.createError(REFUSALS.listenerTimeout);
    await ended.promise;
  }

  /**
   * Returns true as soon as the outermost transaction has sent no statement for `limitMs`, and false if the event or
   * the end of that transaction comes first. The event must not reject.
   */
  async staysIdleBefore(event: Promise<unknown>, limitMs = MAX_IDLE_MS): Promise<boolean> {
    const { root } = this;
    const happened = event.then(() => true);
    let delayMs = limitMs;
    while (root.canAbort && delayMs > 0) {
      if (await waitWithTimeout(systemClock, delayMs, happened, () => false, false)) return false;
      delayMs = Math.min(limitMs, root.idleSince + limitMs - systemClock.now());
    }
    return root.canAbort;
  }

  /** Begins the rollback of this transaction and of its inner transactions, unless it is too late for that. */
  abort(reason: unknown): void {
    if (this.canAbort) this.markRolledBack(reason);
  }

  /** Aborts this transaction, because it has the writes of failed code that should have been a transaction. */
  abortAfterInnerFailure(cause: unknown): void {
    this.abort(this.createError(REFUSALS.cannotUndo, cause));
  }

  /** Aborts the outermost transaction, so that the call fails even if its method catches the returned error. */
  refuse(reason: string): LockConfigError {
    const error = failCurrentCall(this.createError(reason));
    this.root.abort(error);
    return error;
  }

  /** Returns whether this is the other transaction or one of its inner transactions. */
  isWithin(other: TransactionScope<Handle>): boolean {
    return this === other || this.parent?.isWithin(other) === true;
  }

  /** Removes and returns the callbacks of `afterCommit`, including those of committed inner transactions. */
  takeAfterCommitTasks(): AfterCommitTask[] {
    return this.tasks.splice(0);
  }

  leave<T>(callback: () => T): T {
    const { leave } = this.settings;
    return leave === undefined ? callback() : leave(callback, this.root.state === 'committed');
  }

  suspend<T>(callback: () => T): T {
    if (this.root.canAbort && this.settings.dialect === 'sqlite')
      throw failCurrentCall(this.createError(REFUSALS.noConnection));
    // If the router sees no queries, the whole callback counts as one.
    return this.settings.isHooked
      ? callback()
      : this.borrowConnection(callback, (error) => {
          throw error;
        });
  }

  /** Runs a query of `withoutTransaction`, or returns the result of `onRefused` if the pool has no room for it. */
  borrowConnection<T>(query: () => T, onRefused: (error: LockConfigError) => T): T {
    const { slot } = this.settings;
    if (slot === undefined || !this.root.canAbort) return query();
    const refusal = slot.borrow();
    if (refusal !== undefined) return onRefused(failCurrentCall(this.createError(refusal)));
    let result: T | undefined;
    try {
      return (result = query());
    } finally {
      void Promise.allSettled([result]).then(slot.giveBack);
    }
  }

  deferUntilCommit(task: AfterCommitTask): boolean {
    const { root } = this;
    if (this.isUndecided) this.tasks.push(task);
    else if (!this.isRefusing) return this.parent?.deferUntilCommit(task) === true;
    else if (root.hasBodyEnded && !root.hasWarned) {
      root.hasWarned = true;
      warnOfDroppedTask(this.createError(REFUSALS.lateAfterCommit).message);
    }
    return true;
  }

  private get canAbort(): boolean {
    return this.state === 'open' || this.state === 'closing';
  }

  private get isUndecided(): boolean {
    return this.state !== 'committed' && this.state !== 'rolled-back';
  }

  private get isRefusing(): boolean {
    // Nothing was undone for a failed operation, so its parent decides about the work that it has left running.
    return this.state === 'rolled-back' && !(this.kind === 'operation' && this.hasRunEnded);
  }

  private get hasInnerCallback(): boolean {
    return [...this.children].some((child) => child.kind === 'callback');
  }

  /** Lets the ORM begin and end the transaction, and records the outcome. It never rejects. */
  private async transact(
    begin: Begin<Handle> | undefined,
    callback: (handle: Handle) => Promise<unknown>,
  ): Promise<void> {
    const { parent } = this;
    try {
      this.assertNotRolledBack();
      await (begin === undefined ? callback((parent ?? this).handle) : this.runAsOrm(async () => begin(callback)));
      if (this.state !== 'committing') throw this.createError(REFUSALS.endedByCode);
      this.state = 'committed';
      if (parent !== undefined) {
        parent.hasWritten ||= this.hasWritten;
        for (const task of this.takeAfterCommitTasks()) parent.deferUntilCommit(task);
      }
    } catch (error) {
      // The first reason is kept, because an ORM may replace it with the error of its rollback.
      this.markRolledBack(error);
      if (parent !== undefined && begin === undefined && (this.hasWritten || this.kind !== 'operation')) {
        parent.hasWritten = true;
        parent.abortAfterInnerFailure(this.failure);
      }
    }
    this.openHandle = undefined;
    this.queue = EMPTY_QUEUE;
    if (parent === undefined) this.settings.slot?.release();
    else parent.children.delete(this);
    this.ended.resolve();
  }

  /** The callback of the ORM's transaction. It settles only when no statement is in flight. */
  private async runSteps(
    handle: Handle,
    startBody: () => Promise<unknown>,
    fence: FenceSteps<Handle> | undefined,
  ): Promise<unknown> {
    try {
      this.assertNotRolledBack();
      this.openHandle = handle;
      if (this.parent === undefined) this.reportBegin();
      if (fence !== undefined) await this.runFenceStep(fence.enter);
      this.assertNotRolledBack();
      const value = await this.waitUnlessAborted(startBody);
      this.moveTo('closing');
      if (this.children.size > 0) await this.waitForChildren();
      await this.queue;
      this.assertNotRolledBack();
      if (fence !== undefined) await this.runFenceStep(fence.check);
      this.moveTo('committing');
      return value;
    } catch (error) {
      this.abort(error);
      await this.waitForChildren();
      await this.queue;
      throw this.failure;
    }
  }

  private reportBegin(): void {
    const { slot, timeoutMs = Infinity } = this.settings;
    this.idleSince = systemClock.now();
    this.expiresAt = this.idleSince + timeoutMs;
    slot?.begin(this);
  }

  private waitUnlessAborted(startBody: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.stopWaitingForBody = () => resolve(undefined);
      const markEnded = (): void => void (this.hasBodyEnded = true);
      const work = startBody();
      work.then(markEnded, markEnded);
      work.then(resolve, reject);
    }).finally(() => (this.stopWaitingForBody = undefined));
  }

  /** Waits until the inner transactions have ended. Those that the ORM does not end by itself are aborted. */
  private async waitForChildren(): Promise<void> {
    const allEnded = Promise.all([...this.children].map((child) => child.ended.promise));
    const isStuck = this.canAbort && (this.hasInnerCallback || (await this.staysIdleBefore(allEnded)));
    if (isStuck) this.abort(this.createError(REFUSALS.stillOpen));
    await allEnded;
  }

  /** Runs statements of the fence in a scope of their own, which is open whatever the state of this one is. */
  private async runFenceStep(step: (scope: TransactionScope<Handle>) => Promise<void>): Promise<void> {
    const { handle } = this;
    this.idleSince = Infinity;
    await new TransactionScope<Handle>({ ...this.settings, slot: undefined }).run((callback) => callback(handle), step);
    this.idleSince = systemClock.now();
  }

  private runAsMember<T>(callback: () => T): T {
    return runInTransactionContext({ client: this.settings.client, kind: 'member', transaction: this }, callback);
  }

  /** Runs `callback` so that the hooks let its statements pass. */
  private runAsOrm<T>(callback: () => T): T {
    return runInTransactionContext({ client: this.settings.client, kind: 'orm' }, callback);
  }

  /** Runs a statement or an inner transaction in its turn. An operation takes its turns in the queue of its parent. */
  private enqueue<T>(task: () => Promise<T>, isTransaction = false): Promise<T> {
    const owner = this.kind === 'operation' ? this.parent : undefined;
    const result = owner?.enqueue(task, isTransaction) ?? this.waitForTurn(task, isTransaction);
    this.queue = result.then(ignore, ignore);
    return result;
  }

  private waitForTurn<T>(task: () => Promise<T>, isTransaction: boolean): Promise<T> {
    if (this.queuedTransactions > 0)
      void this.staysIdleBefore(this.queue).then((isStuck) => isStuck && this.refuse(REFUSALS.waitsForItself));
    if (!isTransaction) return this.queue.then(task);
    this.queuedTransactions += 1;
    return this.queue.then(task).finally(() => (this.queuedTransactions -= 1));
  }

  private moveTo(state: 'closing' | 'committing'): void {
    this.assertNotRolledBack();
    this.state = state;
  }

  private markRolledBack(reason: unknown): void {
    if (this.state === 'rolled-back') return;
    this.state = 'rolled-back';
    this.failure = reason;
    this.tasks.length = 0;
    for (const child of this.children) child.abort(this.createRolledBackError());
    this.stopWaitingForBody?.();
  }

  private assertNotRolledBack(): void {
    if (this.state === 'rolled-back') throw this.createRolledBackError();
  }

  /** Returns the error for a refused query. During the call, it is the lost lock or the first refusal, if any. */
  private createRolledBackError(): Error {
    const failure = isLockError(this.root.failure) ? this.root.failure : this.failure;
    return isLockError(failure) ? failure : this.createError(REFUSALS.rolledBack, failure);
  }

  private createError(reason: string, cause?: unknown): LockConfigError {
    const { key } = this.settings;
    const options = cause === undefined ? undefined : { cause };
    return new LockConfigError(`The transaction of lock ${quote(key)} ${reason}`, key, options);
  }
}

function ignore(): void {}
