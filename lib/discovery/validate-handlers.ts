import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import {
  describeGrpcStreamProblem,
  findInterceptorDeclaration,
  isLockInterceptor,
} from '../interceptors/lock-interceptor.util.js';
import { isContractInterceptor, isGeneratedFrom } from '../interop/contract-routers.adapter.js';
import { isGrpcStreamHandler } from '../interop/microservices.adapter.js';
import { getInterceptors } from '../interop/nest-core.adapter.js';
import {
  type ClassMethod,
  getDecoratedMethods,
  getInstanceWrappers,
  getProviderClass,
} from '../interop/providers.util.js';
import type { DecoratorUsage } from '../invocation/lock-declaration.util.js';

/** Returns an error for each method of a controller whose lock would not cover its work. */
export function validateHandlers(modules: ModulesContainer, usages: readonly DecoratorUsage[]): string[] {
  return getInstanceWrappers(modules).flatMap(({ kind, wrapper }) => {
    const type = kind === 'controller' ? getProviderClass(wrapper) : undefined;
    return type === undefined ? [] : [...getControllerErrors(type, usages)];
  });
}

function* getControllerErrors(type: Type, usages: readonly DecoratorUsage[]): Iterable<string> {
  const methods = getDecoratedMethods(type.prototype as object);
  const contractRoutes = methods.filter(({ method }) => getInterceptors(method).some(isContractInterceptor));
  for (const handler of methods) {
    const { name, method } = handler;
    if (isGrpcStreamHandler(method) && (isLocked(type, name, usages) || isAlwaysIntercepted(type, method)))
      yield describeGrpcStreamProblem(`${type.name}.${name}`);
    const routes = contractRoutes.filter((route) => route === handler || isGeneratedFrom(route, handler));
    // The error for a router names the method that the user has written.
    if (routes.length === 0 || methods.some((source) => isGeneratedFrom(handler, source))) continue;
    if (isLocked(type, name, usages) || routes.some((route) => missesLockInterceptor(route, handler)))
      yield (
        `${type.name}.${name} only returns its handler to ts-rest or oRPC, so that handler would run without the ` +
        'lock. Lock a method of a service that the handler calls, or put a LockInterceptor below @TsRestHandler or ' +
        '@Implement.'
      );
  }
}

function isLocked(controller: Type, name: string, usages: readonly DecoratorUsage[]): boolean {
  return usages.some(
    ({ declaration, overriddenIn, type }) =>
      type === controller && declaration.name === name && declaration.locksMethod && overriddenIn === undefined,
  );
}

/** A global LockInterceptor, or one with `when`, may never lock the handler. It makes this check for each call. */
function isAlwaysIntercepted(type: Type, method: object): boolean {
  const interceptors = [...getInterceptors(type), ...getInterceptors(method)];
  return interceptors.some((interceptor) => findInterceptorDeclaration(interceptor)?.isConditional === false);
}

/** Returns whether a LockInterceptor of `source` does not run around the interceptor that does the work of `route`. */
function missesLockInterceptor(route: ClassMethod, source: ClassMethod): boolean {
  const interceptors = getInterceptors(route.method);
  const outer = interceptors.slice(0, interceptors.findIndex(isContractInterceptor));
  return getInterceptors(source.method).some((each) => isLockInterceptor(each) && !outer.includes(each));
}
