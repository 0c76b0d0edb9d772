import { Logger } from '@nestjs/common';
import { Observable, Subscription, timer } from 'rxjs';
import { isLockError } from '../errors/is-lock-error.js';

/** How long the Observable of an abandoned message may run, in milliseconds. It may be endless. */
const RESULT_TIMEOUT_MS = 1_000;

const logger = new Logger('LockModule');

/**
 * Keeps the call of a message handler subscribed if Nest unsubscribes before the handler has started. Nest does that
 * when a WebSocket client leaves, or when another handler of the same event fails. Without a lock, the handler would
 * have started by then. The unsubscription takes effect `RESULT_TIMEOUT_MS` after the start.
 *
 * @param run Creates the Observable of the locked call. Its argument reports that the handler starts.
 * @param onAbandoned Receives a function that cancels the call, unless its handler has started by then.
 */
export function keepUntilHandled(
  operation: string,
  run: (onStart: () => void) => Observable<unknown>,
  onAbandoned?: (cancel: () => void) => void,
): Observable<unknown> {
  return new Observable((subscriber) => {
    const call = new Subscription();
    let hasStarted = false;
    const stop = (): void => {
      logger.warn(
        `${operation}: nothing receives the result of this message, so its call is unsubscribed. If the handler ` +
          'returns an Observable whose work must finish under the lock, await that work in an async handler instead.',
      );
      call.unsubscribe();
    };
    const onStart = (): void => {
      if (subscriber.closed && !hasStarted) call.add(timer(RESULT_TIMEOUT_MS).subscribe(stop));
      hasStarted = true;
    };
    const subscription = run(onStart).subscribe({
      next(value) {
        // An inner interceptor may respond in place of the handler.
        onStart();
        subscriber.next(value);
      },
      error(error: unknown) {
        if (!subscriber.closed) subscriber.error(error);
        // No exception filter sees an error after the unsubscription.
        else if (isLockError(error)) logger.warn(`${operation}: ${error.message}`);
        else logger.error(error);
      },
      complete: () => subscriber.complete(),
    });
    call.add(subscription);
    subscription.add(() => call.unsubscribe());
    return () => {
      if (hasStarted) call.unsubscribe();
      else onAbandoned?.(() => hasStarted || call.unsubscribe());
    };
  });
}
