import { MetadataScanner, type ModulesContainer } from '@nestjs/core';
import { findInterceptorDeclaration, isLockInterceptor } from '../interceptors/lock-interceptor.util.js';
import { isGeneratedFrom } from '../interop/contract-routers.adapter.js';
import { isFieldResolver, isRootResolver, skipsFieldInterceptors } from '../interop/graphql.adapter.js';
import { isMessageHandler } from '../interop/microservices.adapter.js';
import { getInterceptors, isRoute } from '../interop/nest-core.adapter.js';
import type { ClassMethod } from '../interop/providers.util.js';
import { isGatewayHandler } from '../interop/websockets.adapter.js';
import { getLockDeclarations } from '../invocation/lock-declaration.util.js';
import type { DiscoveredClass } from './discovered-class.interface.js';

/**
 * Returns a warning if a class has methods for which Nest does not call their LockInterceptor. That is no error,
 * because some libraries call the interceptors of providers themselves.
 */
export function findUnusedInterceptors(modules: ModulesContainer, discovered: DiscoveredClass): string[] {
  const type: unknown = discovered.prototype.constructor;
  if (typeof type !== 'function') return [];
  const names = findUnlockedMethods(modules, type, discovered).map((name) => `${type.name}.${name}`);
  if (names.length === 0) return [];
  return [
    `Nest calls no interceptors for ${names.join(', ')}. So LockInterceptor locks nothing there, unless another ` +
      'library calls it. Replace it with @Locked on each method that needs the lock.',
  ];
}

function findUnlockedMethods(
  modules: ModulesContainer,
  type: Function,
  { prototype, methods }: DiscoveredClass,
): string[] {
  const isHandler = (candidate: ClassMethod): boolean =>
    isIntercepted(modules, type, candidate.method) || methods.some((route) => isGeneratedFrom(route, candidate));
  const classLocks = getInterceptors(type).flatMap((each) => findInterceptorDeclaration(each) ?? []);
  if (classLocks.length > 0 && !methods.some(isHandler)) return new MetadataScanner().getAllMethodNames(prototype);
  // A method without decorators is taken for a helper of the handlers, and `when` may exclude any method on purpose.
  const reliesOnClass = (method: object): boolean =>
    classLocks.some(({ isConditional }) => !isConditional) && getLockDeclarations(method).length === 0;
  return methods
    .filter(({ method }) => getInterceptors(method).some(isLockInterceptor) || reliesOnClass(method))
    .filter((method) => !isHandler(method))
    .map(({ name }) => name);
}

function isIntercepted(modules: ModulesContainer, type: Function, method: object): boolean {
  if (isRoute(method) || isMessageHandler(method) || isGatewayHandler(method)) return true;
  return isRootResolver(type, method) || (isFieldResolver(method) && !skipsFieldInterceptors(modules));
}
