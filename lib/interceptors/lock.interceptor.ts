import 'reflect-metadata';
import {
  type CallHandler,
  type ExecutionContext,
  mixin,
  type NestInterceptor,
  type OnApplicationBootstrap,
  type Type,
} from '@nestjs/common';
import { defer, lastValueFrom, mergeMap, type Observable } from 'rxjs';
import type { LockKeys } from '../core/lock-options.interface.js';
import { asObservable, heldObservable, heldPromise } from '../invocation/result-handlers.js';
import { type OpenRun, quietly } from '../invocation/stream-scope.js';
import { declareLocked } from '../invocation/lock-metadata.util.js';
import { callHandler } from './handler-tracker.js';
import { Client } from '../invocation/client-disconnect.js';
import type { LockedOptions, LockSignal } from '../invocation/locked-options.interface.js';
import { type Caller, readTerms } from '../invocation/resolve-invocation.js';
import type { OnBusy } from '../invocation/locked-options.interface.js';
import { injectLockService } from '../invocation/lock-service-injection.util.js';

/**
 * Returns an interceptor that runs a handler under a lock: requests with the same key run one after the other. Use it
 * if the key comes from the request, such as its user:
 *
 * ```ts
 * const cartOf = (context: ExecutionContext) => `cart:${context.switchToHttp().getRequest().user.id}`;
 * ```
 *
 * Then put `@UseInterceptors(LockInterceptor(cartOf))` above the handler or the controller.
 *
 * If the arguments of the handler are enough for the key, `@Locked` is simpler.
 *
 * The lock is held until the result of the handler has ended: a promise, an Observable or a streamed response. If an
 * HTTP client disconnects while its request waits for the lock, the handler does not run. If a timeout interceptor
 * gives up a handler that already runs, the lock is held until the handler has ended. A handler that declares an
 * Observable as its return type is unsubscribed, and releases the lock at once.
 *
 * @param key a string, a list of strings that are locked together, or a function of the ExecutionContext that returns
 * one of these.
 * @param options such as `waitMs`: how long a request waits for the lock, in milliseconds. Default: `waitMs` of
 * LockModule, 20 000.
 *
 * @throws LockConfigError if a key or an option is wrong, and at start-up if there is no LockModule for it. A request
 * fails with the same errors as a method with `@Locked`, and LockErrorFilter turns them into responses.
 */
export function LockInterceptor(
  key: LockKeys | ((context: ExecutionContext) => LockKeys),
  options: LockedOptions<OnBusy, LockSignal<[context: ExecutionContext]>> = {},
): Type<NestInterceptor> {
  const operation = 'LockInterceptor';
  const terms = readTerms(operation, key, options);
  const { service, problem } = terms;
  if (problem !== undefined) throw problem;
  const transaction = terms.options.transaction === true;

  class KeyedLockInterceptor implements NestInterceptor, OnApplicationBootstrap {
    /** Fails the start if there is no lock service, although the application may have no LockModule that checks it. */
    onApplicationBootstrap(): void {
      locksOf(this);
    }

    intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
      const handler = context.getHandler();
      const name = `${context.getClass().name}.${handler.name}`;
      const caller = {
        terms: { ...terms, options: { ...terms.options, operation: options.operation ?? name } },
        operation: `${operation} of ${name}`,
        instance: this,
        locksOf,
        args: [context],
        ...clientOf(context),
      };
      const handle = (run: () => OpenRun) => callHandler(handler, run(), () => next.handle());
      if (!transaction) return heldObservable(caller, handle);
      return defer(() => heldPromise(caller, (run) => untilEnded(run(), handle(run)))).pipe(mergeMap(asObservable));
    }
  }
  const { prototype } = KeyedLockInterceptor;
  const method = prototype.intercept;
  const locksOf = injectLockService(prototype, service, operation);
  declareLocked(
    prototype,
    { name: method.name, operation, method, service, transaction, problem },
    { key, options, service },
  );
  return mixin(KeyedLockInterceptor);
}

/** Returns the client, and what it has sent. Headers do not count, because any of them may contain the word `undefined`. */
function clientOf(context: ExecutionContext): Pick<Caller, 'client' | 'input'> {
  if (context.getType() !== 'http') return { client: undefined };
  const request = context.switchToHttp().getRequest<Record<string, unknown>>();
  return { client: new Client(request), input: [request.params, request.query, request.body] };
}

/**
 * Resolves with the last value of the handler. If an interceptor gives up the handler, it rejects when the handler has ended,
 * because the handler still uses the transaction.
 */
async function untilEnded(run: OpenRun, values: Observable<unknown>): Promise<unknown> {
  const end = run.addStream();
  try {
    return await lastValueFrom(values, { defaultValue: undefined });
  } finally {
    void quietly(end);
    await run.over;
  }
}
