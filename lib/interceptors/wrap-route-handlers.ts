import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Req } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { findClassMethods, getInstanceWrappers } from '../discovery/providers.util.js';
import { ClientConnection, type HttpRequest } from '../invocation/client-connection.js';
import { getLockedMetadata } from '../invocation/locked-metadata.util.js';
import type { StreamScope } from '../invocation/stream-scope.js';
import { type Method, wrapMethod } from '../invocation/wrap-method.util.js';

/** The route handlers that LockInterceptors are calling in this async context, each with the scope of its lock. */
const handlerScopeStorage = new AsyncLocalStorage<
  readonly { readonly handler: unknown; readonly scope: StreamScope }[]
>();

/**
 * Wraps route handlers for two purposes:
 * - An `@Sse` method with `@Locked` receives the connection of its client.
 * - If the application has a LockInterceptor, every handler keeps the scopes of its LockInterceptors open until it has
 *   finished. `callHandlerInScope` relies on this.
 *
 * Call this function before Nest reads the routes.
 */
export function wrapRouteHandlers(modules: ModulesContainer): void {
  const hasLockInterceptor = getInstanceWrappers(modules).some(({ wrapper }) => isLockInterceptor(wrapper.metatype));
  for (const { prototype, name, method } of findClassMethods(modules)) {
    // A method without metadata is not a handler, because Nest's decorators add metadata such as the route.
    if (Reflect.getOwnMetadataKeys(method).length === 0) continue;
    if (Reflect.hasMetadata('__sse__', method) && getLockedMetadata(method).length > 0)
      wrapMethod(prototype, name, 'client', (lockedMethod) =>
        addClientConnectionArgument(lockedMethod, prototype, name),
      );
    // `trackHandler` must be applied last, because its wrapper compares itself with `context.getHandler()`.
    if (hasLockInterceptor) wrapMethod(prototype, name, 'track', trackHandler);
  }
}

/**
 * Calls `next`, and keeps `scope` open until the route handler has finished. This matters if an inner interceptor
 * abandons the handler, for example after a timeout, because the handler keeps running. If the scope closes before the
 * handler is called, the handler does not run.
 */
export function callHandlerInScope<T>(handler: unknown, scope: StreamScope, next: () => T): T {
  return handlerScopeStorage.run([...(handlerScopeStorage.getStore() ?? []), { handler, scope }], next);
}

function isLockInterceptor(type: unknown): boolean {
  const intercept: unknown = typeof type === 'function' ? type.prototype?.intercept : undefined;
  return typeof intercept === 'function' && getLockedMetadata(intercept).length > 0;
}

/** Wraps a handler so that the scopes of its LockInterceptors stay open until its promise has settled. */
function trackHandler(method: Method): Method {
  return function wrapper(...args) {
    const scopes = (handlerScopeStorage.getStore() ?? []).flatMap(({ handler, scope }) =>
      handler === wrapper ? scope : [],
    );
    for (const scope of scopes) scope.assertOpen();
    const result = method.apply(this, args);
    for (const scope of scopes) scope.holdUntilSettled(result);
    return result;
  };
}

/**
 * Makes Nest pass the request to an `@Sse` method as an additional argument, so that `@Locked` can stop waiting when
 * the client disconnects. Nest itself does not cancel an async method in that case.
 *
 * An interceptor cannot pass the request instead: the response would start before the lock is acquired, so its status
 * could not be 423.
 */
function addClientConnectionArgument(lockedMethod: Method, prototype: object, name: string): Method {
  const parameters = Reflect.getMetadata('design:paramtypes', prototype, name) as readonly unknown[] | undefined;
  const { length } = parameters ?? lockedMethod;
  Req()(prototype, name, length);
  return function (...args) {
    const request = args[length] as HttpRequest | undefined;
    // There is no request if the application calls the method directly.
    return lockedMethod.apply(
      this,
      request === undefined ? args : [...args.slice(0, length), new ClientConnection(request)],
    );
  };
}
