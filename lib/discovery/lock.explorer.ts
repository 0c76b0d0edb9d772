import type { ModulesContainer } from '@nestjs/core';
import { declarationsOf, type LockedDeclaration } from '../invocation/lock-metadata.util.js';
import { type Method, prototypeChainOf } from '../invocation/wrap-method.util.js';

/** Returns everything that Nest creates, with the name of its module. */
export function providedBy(modules: ModulesContainer) {
  return [...modules.values()].flatMap(({ name, controllers, providers, injectables, middlewares }) =>
    [controllers, providers, injectables, middlewares]
      .flatMap((all) => [...all.values()])
      .map((wrapper) => ({ module: name, wrapper })),
  );
}

/**
 * Returns the providers whose class has the methods. So a class of another package is found without an import, and although
 * a bundler may have changed its name. Name enough methods that no class of the application has them all.
 */
export function findProvided(modules: ModulesContainer, ...methods: string[]) {
  const all = [...modules.values()].flatMap(({ providers }) => [...providers]);
  return all.flatMap(([token, wrapper]) =>
    typeof token === 'function' && methods.every((method) => typeof token.prototype?.[method] === 'function')
      ? wrapper
      : [],
  );
}

/** A method of a class that Nest creates. */
export interface ClassMethod {
  readonly type: object;
  /** The prototype of the class, or of a base class, that has the method. */
  readonly prototype: object;
  readonly name: string;
  readonly method: Method;
}

/** Yields the methods of all classes that Nest creates, with those of their base classes. */
export function* methodsIn(modules: ModulesContainer): Iterable<ClassMethod> {
  for (const { metatype: type } of providedBy(modules).map(({ wrapper }) => wrapper)) {
    // The factory of a provider has no prototype.
    if (typeof type !== 'function' || type.prototype === undefined) continue;
    for (const prototype of prototypeChainOf(type.prototype as object | null)) {
      for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype)))
        if (typeof method === 'function' && name !== 'constructor') yield { type, prototype, name, method };
    }
  }
}

/** One lock decorator of an object that an application provides. */
export interface LockedMethod {
  readonly locked: LockedDeclaration;
  /** Name of the module that provides the object. */
  readonly module: string;
  /** The instance that the application uses. undefined: Nest creates others later, for example for each request. */
  readonly instance: object | undefined;
  /** The object or prototype whose method runs when the name is called. undefined: that of the decorator. */
  readonly overriddenIn: object | undefined;
}

/** Yields every lock decorator of the providers and controllers, with those of their base classes. */
export function* lockedMethodsIn(modules: ModulesContainer): Iterable<LockedMethod> {
  for (const { module, wrapper } of providedBy(modules)) {
    const isSingleton = wrapper.isDependencyTreeStatic() && !wrapper.isTransient;
    const object: unknown = isSingleton ? wrapper.instance : wrapper.metatype?.prototype;
    if (typeof object !== 'object' || object === null) continue;
    const chain = [...prototypeChainOf(object)];
    for (const declaredIn of chain) {
      for (const locked of declarationsOf(declaredIn)) {
        const calledIn = chain.find((each) => Object.hasOwn(each, locked.name));
        yield {
          locked,
          module,
          instance: isSingleton ? object : undefined,
          overriddenIn: calledIn === declaredIn ? undefined : calledIn,
        };
      }
    }
  }
}
