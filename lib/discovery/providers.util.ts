import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { type Method, walkPrototypeChain } from '../invocation/wrap-method.util.js';
import type { InstanceWrapper } from './adapters/nest-core.adapter.js';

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

/** Returns the class that Nest instantiates for a wrapper, or undefined for a value, a factory or an alias. */
export function getProviderClass({ metatype, inject }: InstanceWrapper): Type | undefined {
  return !inject && typeof metatype === 'function' && metatype.prototype !== undefined ? (metatype as Type) : undefined;
}

export interface ClassMethod {
  /** The prototype that declares the method. It belongs to the class or to one of its base classes. */
  readonly prototype: object;
  readonly name: string;
  readonly method: Method;
}

/** Returns the methods of a class, including the inherited methods that it does not override. */
export function getClassMethods(type: Type): ClassMethod[] {
  const seenNames = new Set(['constructor']);
  const methods: ClassMethod[] = [];
  for (const prototype of walkPrototypeChain(type.prototype as object)) {
    for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      if (typeof method === 'function' && !seenNames.has(name)) methods.push({ prototype, name, method });
      seenNames.add(name);
    }
  }
  return methods;
}
