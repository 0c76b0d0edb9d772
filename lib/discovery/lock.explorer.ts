import { Logger, type OnModuleDestroy, type OnModuleInit } from '@nestjs/common';
import type { DiscoveryService, ModulesContainer } from '@nestjs/core';
import { getEagerModules, getStaticInstances, isTransient } from '../interop/nest-core.adapter.js';
import { getDecoratedMethods, getInstanceWrappers } from '../interop/providers.util.js';
import { type Method, unwrapMethod, walkPrototypeChain } from '../interop/wrap-method.util.js';
import { hasLockService } from '../invocation/inject-lock-service.util.js';
import { type DecoratorUsage, getLockDeclarations, type LockDeclaration } from '../invocation/lock-declaration.util.js';
import type { LockService } from '../lock.service.js';
import { detachEventHandlers } from './detach-event-handlers.js';
import type { DiscoveredClass } from './discovered-class.interface.js';
import { getLockModules } from './get-lock-modules.util.js';
import { validateLocks } from './validate-locks.js';

/** The key that is inspected at startup to check whether a backend responds. No caller locks it. */
const STARTUP_KEY = 'nestjs-locked.startup';

/**
 * Finds the lock decorators of an application, and validates them. Nest calls the startup hook of this class last, but
 * before every `onApplicationBootstrap` hook of the application.
 */
export class LockExplorer implements OnModuleInit, OnModuleDestroy {
  private readonly logger = new Logger('LockModule');
  private readonly listeners: ((usages: readonly DecoratorUsage[]) => void)[] = [];
  private isClosing = false;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly discovery: DiscoveryService,
  ) {}

  /** Calls `listener` with the lock decorators of the application, when they have passed the validation. */
  onValidated(listener: (usages: readonly DecoratorUsage[]) => void): void {
    this.listeners.push(listener);
  }

  onModuleInit(): void {
    const classes = this.discover();
    const usages = classes.flatMap((discovered) => this.scan(discovered));
    validateLocks(this.modules, classes, usages);
    detachEventHandlers(this.modules);
    for (const listener of this.listeners) listener(usages);
    for (const { name, service } of getLockModules(this.modules))
      if (service !== undefined) void this.checkBackend(name, service);
  }

  onModuleDestroy(): void {
    this.isClosing = true;
  }

  /**
   * Returns the classes of all controllers, providers, enhancers and middleware. It omits a lazy module even if a hook
   * has already loaded it, because Nest calls none of its hooks.
   */
  private discover(): DiscoveredClass[] {
    const modules = getEagerModules(this.modules);
    const discovered = [...this.discovery.getControllers({}, modules), ...this.discovery.getProviders({}, modules)];
    const wrappers = [
      ...discovered.map((wrapper) => ({ module: String(wrapper.host?.name), wrapper })),
      // DiscoveryService omits enhancers and middleware.
      ...getInstanceWrappers(modules).filter(({ kind }) => kind === 'enhancer' || kind === 'middleware'),
    ];
    return wrappers.flatMap(({ module, wrapper }) => {
      const instances = getStaticInstances(wrapper);
      return (instances.length === 0 ? [undefined] : instances).flatMap((instance) => {
        const prototype: object | null = instance
          ? Object.getPrototypeOf(instance)
          : (wrapper.metatype?.prototype ?? null);
        if (prototype === null) return [];
        return {
          module,
          prototype,
          methods: getDecoratedMethods(prototype),
          instance,
          isTransient: isTransient(wrapper),
        };
      });
    });
  }

  /**
   * Returns the lock decorators of a class, followed by those that it inherits. It reads the instance only if the class
   * has a lock decorator, because another provider may be a Proxy that throws outside of a request.
   */
  private scan(discovered: DiscoveredClass): DecoratorUsage[] {
    const { module, prototype, methods, instance } = discovered;
    const prototypes = walkPrototypeChain(prototype);
    const owners = new Map<LockDeclaration, object>();
    // The declarations of a class include its class decorators, and methods that are overridden or named by a symbol.
    for (const owner of prototypes)
      for (const declaration of getLockDeclarations(owner)) owners.set(declaration, owner);
    // A locked method that a mixin has copied from another class has its declarations only on itself.
    for (const { name } of methods) {
      const owner = findImplementation(prototypes, name);
      const method = getOwnMethod(owner, name);
      if (owner === undefined || method === undefined) continue;
      for (const declaration of getLockDeclarations(method))
        if (!owners.has(declaration)) owners.set(declaration, owner);
    }
    return [...owners].map(([declaration, owner]) => {
      const implementedIn = findImplementation(instance ? [instance, ...prototypes] : prototypes, declaration.name);
      const overriddenIn = implementedIn === owner ? undefined : implementedIn;
      const usage = { declaration, module, type: prototype.constructor, instance, overriddenIn };
      return discovered.isTransient ? { ...dropUninjectedInstance(usage), isTransient: true } : usage;
    });
  }

  /**
   * Logs a warning if the backend does not respond. The startup does not wait for this check, because the backend may
   * be available by the time of the first call.
   */
  private async checkBackend(name: string, service: LockService): Promise<void> {
    try {
      await service.inspect(STARTUP_KEY);
    } catch (error) {
      if (this.isClosing) return;
      const { message } = error as Error;
      this.logger.warn(`Until the backend of LockModule '${name}' answers, locked methods fail. ${message}`);
    }
  }
}

/**
 * Removes the instance from a usage if Nest has injected nothing into it. Nest 10 lists such an instance, which it
 * never uses, for a transient provider that a request-scoped class injects.
 */
function dropUninjectedInstance(usage: DecoratorUsage): DecoratorUsage {
  const { instance, declaration } = usage;
  return instance && hasLockService(instance, declaration.service) ? usage : { ...usage, instance: undefined };
}

/**
 * Returns the object of a prototype chain that implements a method. A wrapper that this library has put in front of the
 * method does not count as an implementation.
 */
function findImplementation(chain: readonly object[], name: string | symbol): object | undefined {
  const owners = chain.filter((object) => Object.hasOwn(object, name));
  const method = getOwnMethod(owners[0], name);
  return method === undefined ? owners[0] : owners.findLast((owner) => getOwnMethod(owner, name) === method);
}

/** Returns a method without the wrappers of this library. It reads the descriptor, so that no getter runs. */
function getOwnMethod(object: object | undefined, name: string | symbol): Method | undefined {
  const value: unknown = object && Object.getOwnPropertyDescriptor(object, name)?.value;
  return typeof value === 'function' ? unwrapMethod(value as Method) : undefined;
}
