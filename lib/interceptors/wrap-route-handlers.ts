import 'reflect-metadata';
import { Req, type Type } from '@nestjs/common';
import type { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import { isResolver } from '../interop/graphql.adapter.js';
import type { MethodWrapping } from '../interop/method-wrapping.interface.js';
import { isGrpcMethodHandler } from '../interop/microservices.adapter.js';
import { getInterceptors, hasGlobalInterceptor, isSseHandler, takesResponse } from '../interop/nest-core.adapter.js';
import { type ClassMethod, getInstanceWrappers, getProviderClass } from '../interop/providers.util.js';
import { isGateway } from '../interop/websockets.adapter.js';
import { ClientConnection, isHttpRequest } from '../invocation/client-connection.js';
import { getLockDeclarations, getMethodLocks } from '../invocation/lock-declaration.util.js';
import { acquireBeforeSubscription } from '../invocation/result-handlers.js';
import { discardObservable } from '../invocation/wrap-stream.js';
import { isLockInterceptor } from './lock-interceptor.util.js';
import { type HandlerInfo, trackHandler } from './track-handler.js';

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
 *   `callHandlerInScope` relies on this. A gRPC handler with `@Locked` gets the same wrapper, which knows its call.
 */
export function getHandlerWrappings(
  modules: ModulesContainer,
  application: ApplicationConfig,
  type: Type,
  methods: readonly ClassMethod[],
  { isController, hasGlobalLock }: { readonly isController: boolean; readonly hasGlobalLock: boolean },
): MethodWrapping[] {
  const hasInterceptor = (target: object): boolean => getInterceptors(target).some(isLockInterceptor);
  const wrappings: MethodWrapping[] = [];
  for (const classMethod of methods) {
    const { prototype, name, method } = classMethod;
    const isCoveredByClass =
      hasInterceptor(type) || (hasGlobalLock && (isController || isGateway(modules, type) || isResolver(type, method)));
    if (isSseHandler(method) && getLockDeclarations(method).length > 0)
      wrappings.push({
        name,
        purpose: 'client',
        isCoveredByClass,
        wrap: prepareSseHandler(application, type, classMethod),
      });
    const isLockedGrpcMethod =
      isController && isGrpcMethodHandler(method) && getMethodLocks(prototype, name).length > 0;
    if (isCoveredByClass || hasInterceptor(method) || isLockedGrpcMethod)
      wrappings.push({
        name,
        purpose: 'track',
        isCoveredByClass,
        wrap: (...methods) => trackHandler(type, describeHandler(type, classMethod), ...methods),
      });
  }
  return wrappings;
}

function describeHandler(type: Type, { prototype, name, method }: ClassMethod): HandlerInfo {
  return {
    methodLocks: getMethodLocks(prototype, name),
    needsClient: isSseHandler(method) || takesResponse(type, name),
  };
}

/**
 * Makes Nest pass the request to an `@Sse` method as an additional argument, so that `@Locked` can stop waiting when
 * the client disconnects. Nest itself does not cancel an async method in that case, and some versions subscribe to
 * its result although the client has left. So such a result is discarded.
 *
 * Nest sends the status 200 as soon as it has an Observable, so the wrapper returns a promise until the lock is
 * acquired. That is of no use behind an interceptor, whose unsubscription must also be able to end the wait.
 *
 * @returns A function that wraps the method, and converts the request to a ClientConnection.
 */
function prepareSseHandler(
  application: ApplicationConfig,
  type: Type,
  { prototype, name, method }: ClassMethod,
): MethodWrapping['wrap'] {
  const parameters = Reflect.getMetadata('design:paramtypes', prototype, name) as readonly unknown[] | undefined;
  const { length } = parameters ?? method;
  Req()(prototype, name, length);
  const hasOwnInterceptor = [type, method].some((target) => getInterceptors(target).length > 0);
  return (lockedMethod) =>
    function (...args) {
      const request = args[length];
      // There is no request if the application calls the method directly.
      if (!isHttpRequest(request)) return lockedMethod.apply(this, args);
      const client = new ClientConnection(request);
      const result = lockedMethod.apply(this, [...args.slice(0, length), client]);
      const isIntercepted = hasOwnInterceptor || hasGlobalInterceptor(application);
      const pending = isIntercepted ? result : Promise.resolve(result).then(acquireBeforeSubscription);
      if (!(pending instanceof Promise)) return pending;
      return pending.then((events) => (client.isClosed ? discardObservable(events) : events));
    };
}
