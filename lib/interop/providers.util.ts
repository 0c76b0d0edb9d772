/*
 * Searches the container of Nest. It relies on these private names of a module: `controllers`, `providers`,
 * `injectables` and `middlewares`.
 */
import 'reflect-metadata';
import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import type { InstanceWrapper, Module } from './nest-core.adapter.js';
import { type Method, walkPrototypeChain } from './wrap-method.util.js';

/** What Nest has registered in a module. An enhancer is a guard, an interceptor, a pipe or a filter. */
export interface Registration {
  /** The name of the module. */
  readonly module: string;
  readonly kind: 'controller' | 'provider' | 'enhancer' | 'middleware';
  readonly wrapper: InstanceWrapper;
}

/** Returns Nest's wrappers of all controllers, providers, enhancers and middleware. */
export function getInstanceWrappers(modules: { values(): Iterable<Module> }): Registration[] {
  const found: Registration[] = [];
  for (const { name: module, controllers, providers, injectables, middlewares } of modules.values()) {
    controllers.forEach((wrapper) => found.push({ module, kind: 'controller', wrapper }));
    providers.forEach((wrapper) => found.push({ module, kind: 'provider', wrapper }));
    injectables.forEach((wrapper) => found.push({ module, kind: 'enhancer', wrapper }));
    middlewares.forEach((wrapper) => found.push({ module, kind: 'middleware', wrapper }));
  }
  return found;
}

/**
 * Returns the providers whose class has all of the given methods. This finds a class of another package without
 * importing the package, even if a bundler has renamed the class. Pass enough method names that no class of the
 * application has them all.
 */
export function findProvidersWithMethods(modules: ModulesContainer, ...methods: string[]) {
  const found: InstanceWrapper[] = [];
  for (const { providers } of modules.values()) {
    providers.forEach((wrapper, token) => {
      if (typeof token === 'function' && methods.every((method) => typeof token.prototype?.[method] === 'function'))
        found.push(wrapper);
    });
  }
  return found;
}

/** Returns the instances of the providers that `findProvidersWithMethods` finds, except for mocks. */
export function findInstancesWithMethods(modules: ModulesContainer, ...methods: string[]): object[] {
  return findProvidersWithMethods(modules, ...methods).flatMap(({ instance, token }) =>
    typeof token === 'function' && instance instanceof token ? [Object(instance)] : [],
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

/**
 * Returns the methods of a class on which a decorator has stored metadata, as the decorators of handlers, listeners and
 * locks do. Inherited methods are included unless they are overridden. No getter runs.
 *
 * This loop visits every method of an application at startup, so it does as little as possible for the other methods.
 */
export function getDecoratedMethods(classPrototype: object): ClassMethod[] {
  const prototypes = walkPrototypeChain(classPrototype);
  const methods: ClassMethod[] = [];
  for (const prototype of prototypes) {
    Object.getOwnPropertyNames(prototype).forEach((name) => {
      const method: unknown = Object.getOwnPropertyDescriptor(prototype, name)?.value;
      if (name === 'constructor' || typeof method !== 'function') return;
      if (Reflect.getOwnMetadataKeys(method).length === 0) return;
      const isOverridden = prototypes.find((owner) => Object.hasOwn(owner, name)) !== prototype;
      if (!isOverridden) methods.push({ prototype, name, method: method as Method });
    });
  }
  return methods;
}
