import { type OnModuleInit, Scope, type Type } from '@nestjs/common';
import { ApplicationConfig, ModulesContainer } from '@nestjs/core';
import { getHandlerWrappings, hasGlobalLockInterceptor } from '../interceptors/wrap-route-handlers.js';
import type { MethodWrapping } from '../interop/method-wrapping.interface.js';
import { isMessageHandler } from '../interop/microservices.adapter.js';
import {
  isRequestScoped,
  isRoute,
  isTransient,
  warnInstantiationMissed,
  whenInstantiated,
  type InstanceWrapper,
} from '../interop/nest-core.adapter.js';
import { getDecoratedMethods, getInstanceWrappers, getProviderClass } from '../interop/providers.util.js';
import { walkPrototypeChain, wrapMethod } from '../interop/wrap-method.util.js';

/** A class with methods that need a wrapper. */
interface Target {
  readonly wrapper: InstanceWrapper;
  readonly type: Type;
  readonly isController: boolean;
  readonly wrappings: readonly MethodWrapping[];
}

/**
 * Wraps the handlers that a LockInterceptor covers, and locked `@Sse` and gRPC methods. All other methods stay as they
 * are. A wrapper is defined as close to the instance as the code that reads the method allows:
 *
 * | Method                                        | The wrapper is defined on                           |
 * | --------------------------------------------- | --------------------------------------------------- |
 * | a route                                       | the instance                                        |
 * | a message handler, or a handler of a provider | a new prototype between the instance and its class  |
 * | any method of a class that is not a singleton | the class or a base class (see `wrapClass`)         |
 *
 * A route is not defined on the new prototype, because that would change the order of the routes.
 */
export class HandlerWrapper implements OnModuleInit {
  private readonly targets: readonly Target[];
  /** The classes whose singleton Nest has not created yet. */
  private readonly pending = new Set<InstanceWrapper>();
  /** The prototypes that this class has inserted between an instance and its class. */
  private readonly insertedPrototypes = new WeakSet<object>();

  constructor(
    private readonly modules: ModulesContainer,
    private readonly application: ApplicationConfig,
  ) {
    this.targets = this.findTargets();
    for (const target of this.targets) {
      const { wrapper } = target;
      if (wrapper.scope === Scope.REQUEST || wrapper.scope === Scope.TRANSIENT) {
        wrapClass(target);
        continue;
      }
      this.pending.add(wrapper);
      whenInstantiated(wrapper, () => {
        this.pending.delete(wrapper);
        this.wrap(target);
      });
    }
  }

  /** Wraps the classes that have a request-scoped dependency, which the constructor could not know. */
  onModuleInit(): void {
    if ([...this.pending].some((wrapper) => !isRequestScoped(wrapper))) warnInstantiationMissed(this.modules);
    for (const target of this.targets) this.wrap(target);
  }

  private findTargets(): Target[] {
    const { application, modules } = this;
    const hasGlobalLock = hasGlobalLockInterceptor(modules);
    return getInstanceWrappers(modules).flatMap(({ kind, wrapper }) => {
      const type = getProviderClass(wrapper);
      if (type === undefined) return [];
      const isController = kind === 'controller';
      const methods = getDecoratedMethods(type.prototype as object);
      const wrappings = getHandlerWrappings(modules, application, type, methods, { isController, hasGlobalLock });
      return wrappings.length > 0 ? { wrapper, type, isController, wrappings } : [];
    });
  }

  private wrap(target: Target): void {
    const { wrapper, type, isController, wrappings } = target;
    if (isTransient(wrapper) || isRequestScoped(wrapper)) return wrapClass(target);
    const instance = wrapper.instance as object;
    // A frozen instance cannot be changed. If a mixin has replaced `constructor`, Nest 12 finds the class and its
    // guards only through the original prototype of the instance.
    if (!Object.isExtensible(instance) || instance.constructor !== type) return wrapClass(target);
    for (const { name, purpose, wrap } of wrappings) {
      const isReadFromPrototype = !isController || isOnlyMessageHandler(instance, name);
      const owner = isReadFromPrototype ? this.insertPrototype(instance) : instance;
      wrapMethod(owner, name, purpose, wrap);
    }
  }

  /** Returns a prototype that belongs to this instance alone. */
  private insertPrototype(instance: object): object {
    const current = Object.getPrototypeOf(instance) as object;
    if (this.insertedPrototypes.has(current)) return current;
    const inserted = Object.create(current) as object;
    this.insertedPrototypes.add(inserted);
    Object.setPrototypeOf(instance, inserted);
    return inserted;
  }
}

/** Returns whether a method of a controller handles messages, and is not a route as well. */
function isOnlyMessageHandler(controller: object, name: string): boolean {
  const method: unknown = Reflect.get(controller, name);
  return typeof method === 'function' && isMessageHandler(method) && !isRoute(method);
}

/**
 * Wraps the methods for all instances of a class. An inherited method is wrapped in its base class only if the method
 * itself needs the wrapper, because other classes may inherit it too. The routes keep their order: if a lock covers the
 * class, all of its inherited routes are defined on it, in the order in which Nest reads them.
 */
function wrapClass({ type, wrappings }: Target): void {
  const prototypes = walkPrototypeChain(type.prototype as object);
  for (const { name, purpose, wrap, isCoveredByClass } of wrappings) {
    const owner = isCoveredByClass ? prototypes[0] : prototypes.find((prototype) => Object.hasOwn(prototype, name));
    if (owner !== undefined) wrapMethod(owner, name, purpose, wrap);
  }
}
