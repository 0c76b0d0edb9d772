import type { TransactionCaller, TransactionRunner } from './api/lock-options.interface.js';
import type { Body } from './api/lock.interface.js';
import type { LockRequest } from './api/options.js';
import type { LockHandle } from './handles/lock-handle.js';
import type { Runtime } from './runtime/runtime.js';

/** Puts the TransactionRunner around the body of a call, and runs the tasks that it leaves for after the release. */
export async function runInTransaction<T>(
  runtime: Runtime,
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
  let isOpening = false;
  const startBody = async (): Promise<T> => {
    isOpening = false;
    return body(lock);
  };
  try {
    return await runAndRelease(() => {
      isOpening = true;
      return transactions.run(lock, startBody, options, caller);
    });
  } catch (error) {
    if (isOpening && lock.loss === undefined) runtime.notify((observer) => observer.onFailed?.(error));
    throw error;
  } finally {
    for (const task of tasks.splice(0)) await task();
  }
}
