import { BackendTimeoutError } from '../errors/backend-timeout.error.js';
import type { MaybePromise } from './lock-backend.interface.js';
import type { Runtime } from './runtime.js';

/** The longest time that the core waits for a response, in milliseconds. A backend's own timeout should be shorter. */
export const CALL_TIMEOUT_MS = 5_000;

/** A request to the backend, with the callbacks for its result. */
export interface BackendCall<T> {
  send(): MaybePromise<T>;
  onSuccess(value: T): void;
  onError(error: unknown): void;
}

/**
 * Sends a request, and then calls exactly one of its callbacks. If no response arrives within `timeoutMs` after `now`,
 * `onError` receives a BackendTimeoutError. A synchronous response is handled at once, without a timer or a promise.
 *
 * @param keepsProcessAlive Whether the timeout's timer prevents the process from exiting.
 */
export function callWithTimeout<T>(
  runtime: Runtime,
  call: BackendCall<T>,
  now: number,
  timeoutMs: number,
  keepsProcessAlive = false,
): void {
  const { timers } = runtime;
  let response: MaybePromise<T>;
  try {
    response = call.send();
  } catch (error) {
    call.onError(error);
    return;
  }
  if (!isPromise(response)) {
    call.onSuccess(response);
    return;
  }
  const onTimeout = (): void => call.onError(new BackendTimeoutError(runtime.backend.name, timeoutMs));
  const timer = timers.set(now + timeoutMs, keepsProcessAlive, onTimeout);
  response.then(
    (value) => {
      if (timers.cancel(timer)) call.onSuccess(value);
    },
    (error: unknown) => {
      if (timers.cancel(timer)) call.onError(error);
    },
  );
}

/**
 * Resolves to the result of `send`. Rejects with the error of `send`, or with a BackendTimeoutError if no response
 * arrives within `timeoutMs`.
 */
export function withTimeout<T>(runtime: Runtime, send: () => MaybePromise<T>, timeoutMs = CALL_TIMEOUT_MS): Promise<T> {
  return new Promise((onSuccess, onError) => {
    callWithTimeout(runtime, { send, onSuccess, onError }, runtime.clock.now(), timeoutMs);
  });
}

/** Checks for `then` instead of using `instanceof`, because a backend may return a promise of another library. */
function isPromise<T>(value: MaybePromise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | undefined)?.then === 'function';
}
