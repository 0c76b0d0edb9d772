import type { ModulesContainer } from '@nestjs/core';
import { getLockDeclarations, type LockDeclaration } from '../invocation/locked-metadata.util.js';
import { walkPrototypeChain } from '../invocation/wrap-method.util.js';
import { getInstanceWrappers } from './providers.util.js';

/** One lock decorator on a method of a provider or controller. A method with two lock decorators has two usages. */
export interface DecoratorUsage {
  readonly declaration: LockDeclaration;
  /** The name of the module that contains the provider or controller. */
  readonly module: string;
  /** The singleton instance, or undefined if the class is request-scoped or transient. */
  readonly instance: object | undefined;
  /** The instance or prototype that overrides the decorated method, or undefined if the method is not overridden. */
  readonly overriddenIn: object | undefined;
}

/** Yields the lock decorators on the methods of all providers and controllers, including inherited methods. */
export function* findDecoratorUsages(modules: ModulesContainer): Iterable<DecoratorUsage> {
  for (const { module, wrapper } of getInstanceWrappers(modules)) {
    const isSingleton = wrapper.isDependencyTreeStatic() && !wrapper.isTransient;
    const object: unknown = isSingleton ? wrapper.instance : wrapper.metatype?.prototype;
    if (typeof object !== 'object' || object === null) continue;
    const chain = [...walkPrototypeChain(object)];
    for (const declaredIn of chain) {
      for (const declaration of getLockDeclarations(declaredIn)) {
        const implementedIn = chain.find((candidate) => Object.hasOwn(candidate, declaration.name));
        yield {
          declaration,
          module,
          instance: isSingleton ? object : undefined,
          overriddenIn: implementedIn === declaredIn ? undefined : implementedIn,
        };
      }
    }
  }
}
