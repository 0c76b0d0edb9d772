import { AsyncLocalStorage } from 'node:async_hooks';
import type { TransactionCaller } from '../../core/api/lock-options.interface.js';
import { lockContextStorage } from '../../core/handles/lock-context.js';
import { hasMethod } from '../../utils/validate-options.js';

/** A callback of `afterCommit`, which has been bound to its async context. */
export type AfterCommitTask = () => unknown;

/** The transaction of a call with `transaction: true`, as code sees it that does not know the ORM. */
export interface LockedTransaction {
  readonly isRolledBack: boolean;
  /** Runs `callback` outside the async contexts in which other packages keep this transaction. */
  leave<T>(callback: () => T): T;
  /**
   * Runs the callback of `withoutTransaction`.
   *
   * @throws LockConfigError if the transaction is open, and no query could run outside of it.
   */
  suspend<T>(callback: () => T): T;
  /** Keeps the task until the commit, or drops it after a rollback. Returns false if the task need not wait. */
  deferUntilCommit(task: AfterCommitTask): boolean;
}

/**
 * Says how the running code is related to the transactions of one database client.
 *
 * | Kind          | The code                                              | Its queries                          |
 * | ------------- | ----------------------------------------------------- | ------------------------------------ |
 * | `member`      | was started by a method with `transaction: true`      | join the transaction, or are refused |
 * | `listener`    | was started by an event that such a method emitted    | wait until the transaction has ended |
 * | `suspended`   | was started by `withoutTransaction` in such a method  | run on the pool, with a time limit   |
 * | `application` | runs in a transaction that the application has opened | are not changed                      |
 * | `orm`         | is the ORM, which works for the transaction           | are not changed                      |
 */
export type TransactionContext = { readonly client: object } & (
  | { readonly kind: 'member' | 'listener' | 'suspended'; readonly transaction: LockedTransaction }
  | { readonly kind: 'application'; readonly isOpen: () => boolean }
  | { readonly kind: 'orm' }
);

const NO_CONTEXTS: readonly TransactionContext[] = [];
const storage = new AsyncLocalStorage<readonly TransactionContext[]>();

interface AfterCommitLogger {
  warn(message: string): void;
  error(message: string, stack?: string): void;
}

const emitWarning = (message: string): void => process.emitWarning(message, 'AfterCommitWarning');
const afterCommitLogger: { current: AfterCommitLogger } = { current: { warn: emitWarning, error: emitWarning } };

/** Returns the contexts of the running code, from the outermost to the innermost. Each client has at most one. */
export function getTransactionContexts(): readonly TransactionContext[] {
  return storage.getStore() ?? NO_CONTEXTS;
}

/** Runs `callback` with this context in place of the one that its client has now. */
export function runInTransactionContext<T>(context: TransactionContext, callback: () => T): T {
  const others = getTransactionContexts().filter(({ client }) => client !== context.client);
  return storage.run([...others, context], callback);
}

/** Runs `callback` outside all transactions, or outside those of the contexts that `isLeft` selects. */
export function runOutsideTransactions<T>(
  callback: () => T,
  isLeft: (context: TransactionContext) => boolean = () => true,
): T {
  return replaceContexts((context) => (isLeft(context) ? undefined : context), callback);
}

/**
 * Works like `runOutsideTransactions`, for a callback whose result the calling code may await.
 *
 * @throws LockConfigError if the callback could never get a connection.
 */
export function runSuspended(
  callback: () => unknown,
  isLeft: (context: TransactionContext) => boolean = () => true,
): unknown {
  let run = (): unknown => {
    const result = callback();
    // This starts a lazy query, which would otherwise start where it is awaited: inside the transaction.
    return hasMethod(result, 'then') ? Promise.resolve(result) : result;
  };
  const suspend = (context: TransactionContext): TransactionContext | undefined => {
    if (!isLeft(context) || context.kind === 'suspended') return context;
    if (context.kind !== 'member') return undefined;
    const inner = run;
    run = () => context.transaction.suspend(inner);
    return { ...context, kind: 'suspended' };
  };
  return replaceContexts(suspend, () => run());
}

/** Runs `callback` as a listener of the transactions that the calling code is a member of. */
export function runAsListener<T>(callback: () => T): T {
  return replaceContexts(
    (context) => (context.kind === 'member' ? { ...context, kind: 'listener' } : context),
    callback,
  );
}

/** Runs `callback` with other contexts, and leaves each transaction whose member it no longer is. */
function replaceContexts<T>(
  replace: (context: TransactionContext) => TransactionContext | undefined,
  callback: () => T,
): T {
  const contexts = getTransactionContexts();
  const replaced = contexts.flatMap((context) => replace(context) ?? []);
  const changed = contexts.filter((context) => !replaced.includes(context));
  if (changed.length === 0) return callback();
  // Our contexts are set before and after `leave`, which may call hooks, and may restore an earlier async context.
  const lockContext = lockContextStorage.getStore();
  const runWithContexts = (inner: () => T) => (): T =>
    storage.run(replaced, () => lockContextStorage.run(lockContext, inner));
  let run = runWithContexts(callback);
  for (const context of changed) {
    const inner = run;
    if (context.kind === 'member') run = runWithContexts(() => context.transaction.leave(inner));
  }
  return run();
}

/** Runs the task after the commit of the calling code's transaction, or now if it has none. It never rejects. */
export async function runAfterCommit(task: AfterCommitTask, contexts = getTransactionContexts()): Promise<void> {
  for (const context of contexts.toReversed()) {
    const canDefer = context.kind === 'member' || context.kind === 'listener';
    if (canDefer && context.transaction.deferUntilCommit(task)) return;
  }
  try {
    await task();
  } catch (error) {
    const description = error instanceof Error ? error.message : typeof error;
    afterCommitLogger.current.error(
      `A callback of afterCommit() failed, and the transaction stays committed: ${description}`,
      error instanceof Error ? error.stack : undefined,
    );
  }
}

/** Returns the contexts of the running code, except for those of transactions that have been rolled back. */
export function getLiveContexts(): readonly TransactionContext[] {
  return getTransactionContexts().filter((context) => !('transaction' in context && context.transaction.isRolledBack));
}

/**
 * Runs the tasks of a committed transaction one after another, when its caller has released the lock. Without a
 * caller, they run now.
 *
 * @param outerContexts The live contexts in which the transaction began. It may be inside the transaction of another
 * database, which then takes the tasks over.
 */
export async function runCommittedTasks(
  caller: TransactionCaller | undefined,
  tasks: readonly AfterCommitTask[],
  outerContexts: readonly TransactionContext[],
): Promise<void> {
  if (tasks.length === 0) return;
  const runTasks = async (): Promise<void> => {
    for (const task of tasks) await runAfterCommit(task, outerContexts);
  };
  if (caller === undefined) await runTasks();
  else caller.afterRelease(runTasks);
}

export function warnOfDroppedTask(message: string): void {
  afterCommitLogger.current.warn(message);
}

/** Replaces the process warnings for failed and dropped callbacks of `afterCommit`. */
export function setAfterCommitLogger(logger: AfterCommitLogger): void {
  afterCommitLogger.current = logger;
}
