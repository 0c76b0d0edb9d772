import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Logger, Req, type Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { EMPTY, filter, mergeMap, Observable, takeUntil, throwError } from 'rxjs';
import { isResolver } from '../interop/graphql.adapter.js';
import type { MethodWrapping } from '../interop/method-wrapping.interface.js';
import { getInterceptors, isSseHandler } from '../interop/nest-core.adapter.js';
import { type ClassMethod, getInstanceWrappers, getProviderClass } from '../interop/providers.util.js';
import { isGateway } from '../interop/websockets.adapter.js';
import { type Method, walkPrototypeChain } from '../interop/wrap-method.util.js';
import { ClientConnection, type HttpRequest } from '../invocation/client-connection.js';
import { getLockDeclarations, getLockedMetadata } from '../invocation/locked-metadata.util.js';
import type { StreamScope } from '../invocation/stream-scope.js';
import { isRealObservable, isStream } from '../invocation/wrap-stream.js';

/** A call of a handler by a LockInterceptor. */
interface HandlerCall {
  readonly handler: object;
  /** The name of the interceptor and the handler, for a warning. */
  readonly operation: string;
  /** The scope of the lock. */
  readonly scope: StreamScope;
  readonly client: ClientConnection | undefined;
  /** Called when the handler has returned or resolved with a value that is not an Observable or another stream. */
  readonly onPlainResult?: (() => void) | undefined;
}

interface TrackedCall extends HandlerCall {
  hasStarted: boolean;
}

/** Identifies a wrapper of `trackHandler`. */
interface HandlerTracker {
  /** How often the handler has begun outside the async context of its call, so that no call knows of that start. */
  unknownStartCount: number;
}

const logger = new Logger('LockModule');
/** The calls that LockInterceptors are making in this async context. */
const handlerCallStorage = new AsyncLocalStorage<readonly TrackedCall[]>();
/**
 * The metadata with the HandlerTracker of a wrapper. Nest may see only a copy of the wrapper, with the same
 * metadata, because its option `instrument` replaces each controller with a Proxy.
 */
const TRACKING_METADATA = Symbol('nestjs-locked:tracking');
/** The handlers without such a wrapper for which a warning has been logged. */
const reportedHandlers = new WeakSet<object>();

/**
 * Returns whether a LockInterceptor may apply to all handlers. That is the case if it is a provider, as for
 * APP_INTERCEPTOR and `useGlobalInterceptors`. Nest registers a request-scoped APP_INTERCEPTOR among the enhancers
 * instead, where its token distinguishes it from the class in a `@UseInterceptors` decorator.
 */
export function hasGlobalLockInterceptor(modules: ModulesContainer): boolean {
  return getInstanceWrappers(modules)
    .filter(({ kind, wrapper }) => kind === 'provider' || (kind === 'enhancer' && wrapper.token !== wrapper.metatype))
    .some(({ wrapper }) => isLockInterceptor(getProviderClass(wrapper)));
}

/**
 * Returns the wrappers for the handlers of a class, innermost first:
 * - An `@Sse` method with `@Locked` receives the connection of its client. This function declares that parameter, so
 *   call it before Nest reads the routes.
 * - A handler that a LockInterceptor covers keeps the scope of the lock open until it has finished.
 *   `callHandlerInScope` relies on this.
 */
export function getHandlerWrappings(
  modules: ModulesContainer,
  type: Type,
  methods: readonly ClassMethod[],
  { isController, hasGlobalInterceptor }: { readonly isController: boolean; readonly hasGlobalInterceptor: boolean },
): MethodWrapping[] {
  const hasInterceptor = (target: object): boolean => getInterceptors(target).some(isLockInterceptor);
  const wrappings: MethodWrapping[] = [];
  for (const classMethod of methods) {
    const { name, method } = classMethod;
    const isCoveredByClass =
      hasInterceptor(type) ||
      (hasGlobalInterceptor && (isController || isGateway(modules, type) || isResolver(type, method)));
    if (isSseHandler(method) && getLockedMetadata(method).length > 0)
      wrappings.push({ name, purpose: 'client', isCoveredByClass, wrap: addClientConnectionArgument(classMethod) });
    if (isCoveredByClass || hasInterceptor(method))
      wrappings.push({ name, purpose: 'track', isCoveredByClass, wrap: trackHandler });
  }
  return wrappings;
}

/**
 * Calls `next`, and keeps the scope open until the route handler has finished. This matters if an inner interceptor
 * abandons the handler, for example after a timeout, because the handler keeps running. If the scope closes before the
 * handler is called, the handler does not run.
 *
 * The returned Observable fails if the client cancels an upload before the handler begins, because an inner interceptor
 * may wait forever for the rest of it.
 */
export function callHandlerInScope(call: HandlerCall, next: () => Observable<unknown>): Observable<unknown> {
  const { client, handler } = call;
  const tracker = getTracker(handler);
  if (tracker === undefined) {
    warnUntracked(call);
    return next();
  }
  const { unknownStartCount } = tracker;
  const tracked: TrackedCall = { ...call, hasStarted: false };
  const values = handlerCallStorage.run([...(handlerCallStorage.getStore() ?? []), tracked], next);
  if (!client?.isUploading) return values;
  const leftEarly = client.watchDisconnect().pipe(
    filter(() => client.isUploading && !tracked.hasStarted && tracker.unknownStartCount === unknownStartCount),
    mergeMap((error) => throwError(() => error)),
  );
  return values.pipe(takeUntil(leftEarly));
}

function warnUntracked({ handler, operation }: HandlerCall): void {
  if (reportedHandlers.has(handler)) return;
  reportedHandlers.add(handler);
  logger.warn(
    `${operation}: LockModule has not found this handler at startup. If another interceptor abandons the ` +
      'handler, for example after a timeout, the lock is released while it still runs. Use @Locked on the handler.',
  );
}

function getTracker(handler: object): HandlerTracker | undefined {
  return Reflect.getMetadata(TRACKING_METADATA, handler);
}

/** Returns whether a class or an instance is a LockInterceptor, or extends one. */
function isLockInterceptor(interceptor: object | undefined): boolean {
  const start = (typeof interceptor === 'function' ? interceptor.prototype : interceptor) as object | undefined;
  return walkPrototypeChain(start ?? null).some((prototype) =>
    getLockDeclarations(prototype).some(({ isInterceptor }) => isInterceptor),
  );
}

/** Wraps a handler so that the scopes of its LockInterceptors stay open until its promise has settled. */
function trackHandler(method: Method): Method {
  const wrapper: Method = function (...args) {
    // The metadata may have been replaced with that of a wrapper in the class.
    const tracker = getTracker(wrapper);
    const calls = (handlerCallStorage.getStore() ?? []).filter(({ handler }) => getTracker(handler) === tracker);
    for (const { scope } of calls) scope.assertOpen();
    if (tracker !== undefined && calls.every(({ hasStarted }) => hasStarted)) tracker.unknownStartCount += 1;
    for (const call of calls) call.hasStarted = true;
    const result = method.apply(this, args);
    for (const { scope, onPlainResult } of calls) {
      scope.holdUntilSettled(result);
      const report = (value: unknown): void => (isStream(value) ? undefined : onPlainResult?.());
      if (result instanceof Promise) result.then(report, () => undefined);
      else report(result);
    }
    return result;
  };
  Reflect.defineMetadata(TRACKING_METADATA, { unknownStartCount: 0 } satisfies HandlerTracker, wrapper);
  return wrapper;
}

/**
 * Makes Nest pass the request to an `@Sse` method as an additional argument, so that `@Locked` can stop waiting when
 * the client disconnects. Nest itself does not cancel an async method in that case, and some versions subscribe to
 * its result although the client has left. So such a result is discarded.
 *
 * An interceptor cannot pass the request instead: the response would start before the lock is acquired, so its status
 * could not be 423.
 *
 * @returns A function that wraps the method, and converts the request to a ClientConnection.
 */
function addClientConnectionArgument({ prototype, name, method }: ClassMethod): MethodWrapping['wrap'] {
  const parameters = Reflect.getMetadata('design:paramtypes', prototype, name) as readonly unknown[] | undefined;
  const { length } = parameters ?? method;
  Req()(prototype, name, length);
  return (lockedMethod) =>
    function (...args) {
      const request = args[length] as HttpRequest | undefined;
      // There is no request if the application calls the method directly.
      if (request === undefined) return lockedMethod.apply(this, args);
      const client = new ClientConnection(request);
      const result = lockedMethod.apply(this, [...args.slice(0, length), client]);
      if (!(result instanceof Promise)) return result;
      return result.then((events) => (client.isClosed && isRealObservable(events) ? discard(events) : events));
    };
}

/** Releases the lock of a returned Observable. The subscriber is already closed, so the source does not start. */
function discard(events: Observable<unknown>): Observable<never> {
  new Observable((subscriber) => {
    subscriber.complete();
    events.subscribe(subscriber);
  }).subscribe();
  return EMPTY;
}
