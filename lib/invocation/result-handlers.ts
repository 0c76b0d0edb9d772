import { defer, isObservable, Observable, of } from 'rxjs';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { Lock } from '../core/lock.interface.js';
import { onAbort } from '../core/utils/abort.js';
import type { Client } from './client-disconnect.js';
import { type Caller, callOf } from './resolve-invocation.js';
import { type LockedCall, runLocked } from './run-locked.js';
import { OpenRun } from './stream-scope.js';
import { isAsyncIterable, isStream, streamWithin } from './stream-wrappers.js';

/** Begins the work of a locked call. `run` returns what keeps the lock held until all work has ended. */
type Start = (run: () => OpenRun) => unknown;

/**
 * Returns a result for which `start` runs under the lock: a promise, an Observable or an async generator. It has to be known
 * before the method runs, because the caller gets the result while the method still waits for its lock.
 */
export type Hold = (caller: Caller, start: Start) => unknown;

/**
 * Returns the promise of a locked call. The lock is held until the promise settles. If the work results in a stream, the
 * promise resolves with it, and the lock is held until the stream has ended. `waiting` aborts the wait.
 */
export function heldPromise(
  caller: Caller,
  start: Start,
  waiting = caller.client && new AbortController(),
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const call = callOf(caller);
    const { onLost, transaction = false } = call.options;
    const work = async (lock: Lock): Promise<unknown> => {
      let opened: OpenRun | undefined;
      // A transaction must not end before its work, lost or not.
      const endsOnLoss = onLost !== 'ignore' && !transaction;
      const run = (): OpenRun => (opened ??= new OpenRun(lock, () => released, endsOnLoss ? lock.signal : undefined));
      const value = await start(run);
      if (typeof value !== 'object' || !isStream(value)) return value;
      if (transaction) {
        throw new LockConfigError('With transaction: true, a method cannot return a stream or an Observable', lock.key);
      }
      resolve(streamWithin(run(), value));
      return run().over;
    };
    const released = waiting ? runWhileNeeded(call, work, waiting, caller.client) : runLocked(call, work);
    // After the call has returned a stream, the stream reports errors, and this has no effect.
    released.then(resolve, reject);
  });
}

/** Aborts the wait also when the client leaves, and when the option `signal` aborts. */
async function runWhileNeeded(
  call: LockedCall,
  body: (lock: Lock) => unknown,
  waiting: AbortController,
  client?: Client,
) {
  const { options } = call;
  const abort = (reason: unknown): void => waiting.abort(reason);
  const stops = [client?.onLeave(abort), options.signal && onAbort(options.signal, abort)];
  try {
    return await runLocked({ ...call, options: { ...options, signal: waiting.signal } }, body);
  } finally {
    for (const stop of stops) stop?.();
  }
}

/**
 * Returns the Observable of a locked call. Each subscription acquires the lock, and holds it until it completes, fails or is
 * unsubscribed. To unsubscribe during the wait removes the caller from the queue.
 *
 * If `start` returns a promise, its work goes on after an unsubscription. So the lock is held until it has settled.
 */
export function heldObservable(caller: Caller, start: Start): Observable<unknown> {
  return new Observable((subscriber) => {
    const waiting = new AbortController();
    const subscribed: Start = (run) =>
      defer(() => {
        const result = start(run) as Observable<unknown> | Promise<unknown>;
        run().holdUntilSettled(result);
        return result;
      });
    heldPromise(caller, subscribed, waiting).then(
      (result) => void asObservable(result).subscribe(subscriber),
      (error: unknown) => subscriber.error(error),
    );
    return () => waiting.abort();
  });
}

/** Returns the value if it is an Observable, otherwise an Observable that emits it. */
export function asObservable(value: unknown): Observable<unknown> {
  return isObservable(value) ? value : of(value);
}

/**
 * Returns the async generator of a locked method. The first `next` acquires the lock. The lock is held until the
 * generator has ended, with or without an error, or `return` is called. A `return` during the wait removes the caller
 * from the queue.
 */
function heldGenerator(caller: Caller, start: Start): AsyncGenerator {
  const waiting = new AbortController();
  let returned = false;
  const generator = (async function* (): AsyncGenerator {
    let result: unknown;
    try {
      result = await heldPromise(caller, start, waiting);
    } catch (error) {
      if (returned) return undefined;
      throw error;
    }
    if (!isAsyncIterable(result)) {
      // The value of `onBusy`.
      if (result !== undefined) yield result;
      return undefined;
    }
    if (!returned) return yield* result;
    // The lock was granted just when `return` was called. This releases it, and no step of the method runs.
    await result[Symbol.asyncIterator]().return?.();
    return undefined;
  })();

  const endGenerator = generator.return.bind(generator);
  generator.return = (value) => {
    returned = true;
    waiting.abort();
    return endGenerator(value);
  };
  return generator;
}

/**
 * Returns how to hold the lock for the result of a method, from its kind of function and from its return type, which the
 * compiler writes into the metadata. The metadata is missing without a declared type. It is `Object` for an interface, a
 * union, and a class that is imported with `import type`. Then the method counts as one that returns a promise.
 *
 * @throws LockConfigError if the method returns its result at once, so that it cannot wait for a lock.
 */
export function holdOf(operation: string, method: object, returnType: unknown): Hold {
  const functionKind = method.constructor.name;
  if (functionKind === 'AsyncFunction') return heldPromise;
  if (functionKind === 'AsyncGeneratorFunction') return heldGenerator;
  if (functionKind !== 'GeneratorFunction') {
    if (typeof returnType !== 'function' || returnType === Object || hasMethod(returnType, 'then')) return heldPromise;
    if (hasMethod(returnType, 'subscribe')) return heldObservable;
  }
  throw new LockConfigError(
    returnType === Function
      ? `${operation} has a return type that is missing at run time. If it is an Observable, import it as a value: ` +
          "import { Observable } from 'rxjs', and not import { type Observable }."
      : `${operation} returns its result at once, so it cannot wait for a lock. Make the method async, or return a Promise or an Observable.`,
  );
}

function hasMethod({ prototype }: Function, name: string): boolean {
  return typeof prototype === 'object' && prototype !== null && name in prototype;
}
