import { finalize, Observable, Subscription, tap } from 'rxjs';
import type { StreamScope } from '../invocation/stream-scope.js';
import { discardReadable } from '../invocation/wrap-stream.js';
import { onAbort } from '../utils/abort.js';

/**
 * Delays an unsubscription until the inner interceptors have passed on the plain result of a handler that has started,
 * because one of them may still commit. An error of the handler, a retry, a stream or a lost lock ends the delay.
 *
 * @param getPlainResult Returns undefined before the handler has started. After that, it returns a subscription that
 * closes if the handler fails or is retried, or if its result is a stream.
 */
export function finishInnerInterceptors(
  values: Observable<unknown>,
  scope: StreamScope,
  getPlainResult: () => Subscription | undefined,
): Observable<unknown> {
  return new Observable((subscriber) => {
    const inner = new Subscription();
    const stop = (): void => inner.unsubscribe();
    let hasResponded = false;
    const respond = (): void => void (hasResponded = true);
    inner.add(
      values.pipe(tap({ next: respond, error: respond, complete: respond }), finalize(stop)).subscribe({
        next(value) {
          if (!subscriber.closed) return subscriber.next(value);
          // An interceptor may emit the promise of its commit.
          scope.holdUntilSettled(value);
          discardReadable(value);
          stop();
        },
        error: (error: unknown) => subscriber.error(error),
        complete: () => subscriber.complete(),
      }),
    );
    return () => {
      const { lockSignal } = scope;
      const plainResult = getPlainResult();
      if (hasResponded || plainResult === undefined || plainResult.closed || lockSignal?.aborted) return stop();
      scope.abandon();
      scope.holdUntilSettled(new Promise<void>((resolve) => inner.add(resolve)));
      if (lockSignal !== undefined) inner.add(onAbort(lockSignal, stop));
      plainResult.add(stop);
    };
  });
}
