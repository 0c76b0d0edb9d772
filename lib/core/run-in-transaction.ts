import type { TransactionCaller, TransactionRunner } from './api/lock-options.interface.js';
import type { Body } from './api/lock.interface.js';
import type { LockRequest } from './api/options.js';
import type { LockHandle } from './handles/lock-handle.js';

/** Puts the TransactionRunner around the body of a call, and runs the tasks that it leaves for after the release. */
export async function runInTransaction<T>(
  transactions: TransactionRunner,
  { lock, request, body }: { readonly lock: LockHandle; readonly request: LockRequest; readonly body: Body<T> },
  runAndRelease: (body: Body<T>) => Promise<T>,
): Promise<T> {
  const options = typeof request.transaction === 'object' ? request.transaction : {};
  const tasks: (() => Promise<void>)[] = [];
  const caller: TransactionCaller = {
    isReentrant: request.reentrant === true,
    afterRelease: (task) => void tasks.push(task),
  };
  const runBodyInTransaction = async (): Promise<T> => {
    let hasBodyStarted = false;
    const startBody = async (): Promise<T> => {
      hasBodyStarted = true;
      return body(lock);
    };
    try {
      return await transactions.run(lock, startBody, options, caller);
    } catch (error) {
      if (!hasBodyStarted) lock.recordFailure(error);
      throw error;
    }
  };
  try {
    return await runAndRelease(runBodyInTransaction);
  } finally {
    for (const task of tasks.splice(0)) await task();
  }
}
