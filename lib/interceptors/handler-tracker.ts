import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Req } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { methodsIn, providedBy } from '../discovery/lock.explorer.js';
import { Client, type HttpRequest } from '../invocation/client-disconnect.js';
import { getLockedMetadata } from '../invocation/lock-metadata.util.js';
import type { OpenRun } from '../invocation/stream-scope.js';
import { type Method, wrapMethod } from '../invocation/wrap-method.util.js';

/** The handlers that interceptors call, with the runs that wait for them. */
const awaited = new AsyncLocalStorage<readonly { readonly handler: unknown; readonly run: OpenRun }[]>();

/**
 * Calls `next`, and keeps the run open until the route handler has ended. An interceptor between them may give up the handler,
 * for example at a timeout, and the handler goes on. If it has not begun, it does not begin after the end of the run.
 */
export function callHandler<T>(handler: unknown, run: OpenRun, next: () => T): T {
  return awaited.run([...(awaited.getStore() ?? []), { handler, run }], next);
}

/**
 * If the application has a LockInterceptor, makes all route handlers report their promises to `callHandler`. Call it before
 * Nest reads the routes.
 */
export function reportHandlers(modules: ModulesContainer): void {
  const isIntercepted = providedBy(modules).some(({ wrapper }) => isLockInterceptor(wrapper.metatype));
  for (const { prototype, name, method } of methodsIn(modules)) {
    // A decorator of Nest has described each handler, for example its route.
    if (Reflect.getOwnMetadataKeys(method).length === 0) continue;
    if (Reflect.hasMetadata('__sse__', method) && getLockedMetadata(method).length > 0)
      wrapMethod(prototype, name, 'client', (locked) => withClient(locked, prototype, name));
    // The outermost wrapper, because an interceptor knows the method that Nest calls.
    if (isIntercepted) wrapMethod(prototype, name, 'report', reporter);
  }
}

function isLockInterceptor(type: unknown): boolean {
  const intercept: unknown = typeof type === 'function' ? type.prototype?.intercept : undefined;
  return typeof intercept === 'function' && getLockedMetadata(intercept).length > 0;
}

function reporter(method: Method): Method {
  return function wrapper(...args) {
    const runs = (awaited.getStore() ?? []).flatMap(({ handler, run }) => (handler === wrapper ? run : []));
    for (const run of runs) run.assertOpen();
    const result = method.apply(this, args);
    for (const run of runs) run.holdUntilSettled(result);
    return result;
  };
}

/**
 * Lets Nest pass the request to an `@Sse` method as one more argument, because it does not cancel an async method whose client
 * has left. With an interceptor in its place, the response would begin before the lock is acquired, and could not be 423.
 */
function withClient(locked: Method, prototype: object, name: string): Method {
  const parameters = Reflect.getMetadata('design:paramtypes', prototype, name) as readonly unknown[] | undefined;
  const { length } = parameters ?? locked;
  Req()(prototype, name, length);
  return function (...args) {
    const request = args[length] as HttpRequest | undefined;
    // The application may call the method itself.
    return locked.apply(this, request === undefined ? args : [...args.slice(0, length), new Client(request)]);
  };
}
