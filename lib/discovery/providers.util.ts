import type { ModulesContainer } from '@nestjs/core';
import { type Method, walkPrototypeChain } from '../invocation/wrap-method.util.js';

/**
 * Returns Nest's wrappers of all controllers, providers, enhancers and middleware, each with the name of its module.
 */
export function getInstanceWrappers(modules: ModulesContainer) {
  return [...modules.values()].flatMap(({ name, controllers, providers, injectables, middlewares }) =>
    [controllers, providers, injectables, middlewares]
      .flatMap((wrappers) => [...wrappers.values()])
      .map((wrapper) => ({ module: name, wrapper })),
  );
}

/**
 * Returns the providers whose class has all of the given methods. This finds a class of another package without
 * importing the package, even if a bundler has renamed the class. Pass enough method names that no class of the
 * application has them all.
 */
export function findProvidersWithMethods(modules: ModulesContainer, ...methods: string[]) {
  const entries = [...modules.values()].flatMap(({ providers }) => [...providers]);
  return entries.flatMap(([token, wrapper]) =>
    typeof token === 'function' && methods.every((method) => typeof token.prototype?.[method] === 'function')
      ? wrapper
      : [],
  );
}

/** A method of a class that Nest creates. */
export interface ClassMethod {
  readonly type: object;
  /** The prototype that declares the method. It belongs to the class or to one of its base classes. */
  readonly prototype: object;
  readonly name: string;
  readonly method: Method;
}

/** Yields the methods of all classes that Nest creates, including inherited methods. */
export function* findClassMethods(modules: ModulesContainer): Iterable<ClassMethod> {
  for (const { metatype: type } of getInstanceWrappers(modules).map(({ wrapper }) => wrapper)) {
    // Skip value and factory providers, which have no prototype.
    if (typeof type !== 'function' || type.prototype === undefined) continue;
    for (const prototype of walkPrototypeChain(type.prototype as object | null)) {
      for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype)))
        if (typeof method === 'function' && name !== 'constructor') yield { type, prototype, name, method };
    }
  }
}
