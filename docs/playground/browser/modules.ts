// What the library imports from `node:` modules. The bundler puts this file in the place of all of them.

/** Follows no code through `await`. So a nested call for the same key is not detected, and the playground has none. */
export class AsyncLocalStorage<T> {
  getStore(): T | undefined {
    return undefined;
  }

  run<R, Args extends unknown[]>(_store: T, body: (...args: Args) => R, ...args: Args): R {
    return body(...args);
  }
}

export class AsyncResource {
  static bind<T>(work: T): T {
    return work;
  }

  runInAsyncScope<R>(work: () => R): R {
    return work();
  }
}

const unheard = { hasSubscribers: false };
export const channel = (): typeof unheard => unheard;
export const tracingChannel = channel;

export const setMaxListeners = (): void => undefined;
export const hostname = (): string => 'browser';

/** The simulated Redis finds its scripts by name. */
export const createHash = () => ({ update: () => ({ digest: () => '' }) });

const unused = (): never => {
  throw new Error('not available in browsers');
};
export { unused as isUtf8, unused as randomUUID, unused as setTimeout };
export { setImmediate } from './globals.js';
