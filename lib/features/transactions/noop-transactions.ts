import type { TransactionRunner } from '../../core/api/lock-options.interface.js';
import {
  type AfterCommitTask,
  getLiveContexts,
  type LockedTransaction,
  runCommittedTasks,
  runInTransactionContext,
} from './transaction-context.js';

/** Runs methods with `transaction: true` in tests without a database. It is also the client of its contexts. */
export const noopTransactions: TransactionRunner = {
  assertNotInTransaction: () => undefined,
  async run(_lock, body, _options, caller) {
    const tasks: AfterCommitTask[] = [];
    const outerContexts = getLiveContexts();
    let state: 'open' | 'committed' | 'rolled-back' = 'open';
    const transaction: LockedTransaction = {
      get isRolledBack() {
        return state === 'rolled-back';
      },
      leave: (callback) => callback(),
      suspend: (callback) => callback(),
      deferUntilCommit(task) {
        if (state === 'open') tasks.push(task);
        return state !== 'committed';
      },
    };
    const context = { client: noopTransactions, kind: 'member', transaction } as const;
    const result = await runInTransactionContext(context, body).catch((error: unknown) => {
      state = 'rolled-back';
      throw error;
    });
    state = 'committed';
    await runCommittedTasks(caller, tasks.splice(0), outerContexts);
    return result;
  },
};
