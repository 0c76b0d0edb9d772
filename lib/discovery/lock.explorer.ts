import { Logger, type OnApplicationBootstrap, type OnModuleDestroy, type OnModuleInit } from '@nestjs/common';
import type { DiscoveryService, ModulesContainer } from '@nestjs/core';
import { getEagerModules, getStaticInstances, isTransient } from '../interop/nest-core.adapter.js';
import { getDecoratedMethods, getInstanceWrappers } from '../interop/providers.util.js';
import { ScheduleAdapter } from '../interop/schedule.adapter.js';
import { type Method, unwrapMethod, walkPrototypeChain } from '../interop/wrap-method.util.js';
import { hasLockService } from '../invocation/inject-lock-service.util.js';
import { getLockDeclarations, type LockDeclaration } from '../invocation/locked-metadata.util.js';
import { getLockModules, runsBackgroundTasks } from '../lock-modules.util.js';
import type { LockService } from '../lock.service.js';
import { JobScheduler } from '../scheduling/job-scheduler.js';
import { setExploredClasses, warnNeverRuns } from '../scheduling/watch-instances.js';
import { detachEmittedListeners, detachEventHandlers } from './detach-listeners.js';
import { type DecoratorUsage, getEffectiveUsages, validateLocks } from './validate-locks.js';

/** The key that is inspected at startup to check whether a backend responds. No caller locks it. */
const STARTUP_KEY = 'nestjs-locked.startup';
/** How long the bootstrap hooks may delay the leader elections before a warning is logged. */
const BOOTSTRAP_WARNING_MS = 30_000;

/**
 * Finds the locked methods, jobs and leaders of an application, validates them, and starts the jobs and leaders. Nest
 * calls the startup hooks of this class last. So the validation precedes every `onApplicationBootstrap` hook of the
 * application, and a leader starts after all of them.
 */
export class LockExplorer implements OnModuleInit, OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = new Logger('LockModule');
  private usages: readonly DecoratorUsage[] = [];
  private isClosing = false;
  private bootstrapTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly discovery: DiscoveryService,
  ) {}

  onModuleInit(): void {
    this.usages = this.explore();
    validateLocks(this.modules, this.usages);
    ScheduleAdapter.watchRegistries(this.modules);
    detachEventHandlers(this.modules);
    if (getLockModules(this.modules).some(({ options }) => options.transactions !== undefined))
      detachEmittedListeners(this.modules);
    this.warnAboutClassesWithoutInstance();
    setExploredClasses(this.modules, new Set(this.usages.map(({ type }) => type)));
    this.warnIfElectionsAreDelayed();
    for (const { name, service } of getLockModules(this.modules))
      if (service !== undefined) void this.checkBackend(name, service);
  }

  /** Starts the jobs first, because a job can fail the startup, and a failed application must not keep a leader. */
  onApplicationBootstrap(): void {
    clearTimeout(this.bootstrapTimer);
    const usages = getEffectiveUsages(this.usages);
    const jobs = usages.filter(({ declaration }) => declaration.isOnOneInstance);
    for (const { declaration, instance } of jobs) declaration.start?.(instance, this.modules);
    const names = jobs.flatMap(({ declaration, instance }) => declaration.getKey?.(instance) ?? []);
    JobScheduler.of(this.modules).start(new Set(names));
    if (!runsBackgroundTasks(this.modules)) return;
    for (const { declaration, instance } of usages)
      if (declaration.kind === 'leader') declaration.start?.(instance, this.modules);
  }

  onModuleDestroy(): void {
    this.isClosing = true;
    JobScheduler.of(this.modules).beginShutdown();
    clearTimeout(this.bootstrapTimer);
  }

  /**
   * Returns the lock decorators of all controllers, providers, enhancers and middleware. It omits a lazy module even if
   * a hook has already loaded it, because Nest calls none of its hooks, and `@nestjs/schedule` may miss its jobs.
   */
  private explore(): DecoratorUsage[] {
    const modules = getEagerModules(this.modules);
    const discovered = [...this.discovery.getControllers({}, modules), ...this.discovery.getProviders({}, modules)];
    const wrappers = [
      ...discovered.map((wrapper) => ({ module: String(wrapper.host?.name), wrapper })),
      // DiscoveryService omits enhancers and middleware.
      ...getInstanceWrappers(modules).filter(({ kind }) => kind === 'enhancer' || kind === 'middleware'),
    ];
    return wrappers.flatMap(({ module, wrapper }) => {
      const instances = getStaticInstances(wrapper);
      const usages =
        instances.length === 0
          ? this.scan(module, wrapper.metatype?.prototype ?? null)
          : instances.flatMap((instance) => this.scan(module, Object.getPrototypeOf(instance), instance));
      return isTransient(wrapper)
        ? usages.map((usage) => ({ ...dropUninjectedInstance(usage), isTransient: true }))
        : usages;
    });
  }

  /**
   * Returns the lock decorators of a class, followed by those that it inherits. It reads the instance only if the class
   * has a lock decorator, because another provider may be a Proxy that throws outside of a request.
   */
  private scan(module: string, prototype: object | null, instance?: object): DecoratorUsage[] {
    if (prototype === null) return [];
    const prototypes = walkPrototypeChain(prototype);
    const owners = new Map<LockDeclaration, object>();
    // The declarations of a class include its leader, its jobs, and methods that are overridden or named by a symbol.
    for (const owner of prototypes)
      for (const declaration of getLockDeclarations(owner)) owners.set(declaration, owner);
    // A locked method that a mixin has copied from another class has its declarations only on itself.
    for (const { name } of getDecoratedMethods(prototype)) {
      const owner = findImplementation(prototypes, name);
      const method = getOwnMethod(owner, name);
      if (owner === undefined || method === undefined) continue;
      for (const declaration of getLockDeclarations(method))
        if (!owners.has(declaration)) owners.set(declaration, owner);
    }
    return [...owners].map(([declaration, owner]) => {
      const implementedIn = findImplementation(instance ? [instance, ...prototypes] : prototypes, declaration.name);
      const overriddenIn = implementedIn === owner ? undefined : implementedIn;
      return { declaration, module, type: prototype.constructor, instance, overriddenIn };
    });
  }

  private warnAboutClassesWithoutInstance(): void {
    const types = new Set(this.usages.map(({ type }) => type));
    for (const { type, instance } of this.usages) if (instance !== undefined) types.delete(type);
    for (const type of types)
      warnNeverRuns(
        type,
        'its class is request-scoped, depends on a request-scoped provider, or is transient and not injected into a ' +
          'singleton. Make it a singleton, and get request-scoped providers with ModuleRef.resolve().',
      );
  }

  /** Logs a warning later, unless `onApplicationBootstrap` or `onModuleDestroy` has been called by then. */
  private warnIfElectionsAreDelayed(): void {
    const leaders = this.usages.filter(({ declaration, instance }) => declaration.kind === 'leader' && instance);
    if (leaders.length === 0 || !runsBackgroundTasks(this.modules)) return;
    const names = [...new Set(leaders.map(({ type }) => type.name))].join(', ');
    const message =
      `The leader election of ${names} has not started after ${BOOTSTRAP_WARNING_MS / 1_000} s, because an ` +
      'onApplicationBootstrap hook has not completed. Elections start after all of these hooks, so a hook must not ' +
      'wait for a leader or run forever. Start such work without awaiting it.';
    this.bootstrapTimer = setTimeout(() => this.logger.warn(message), BOOTSTRAP_WARNING_MS).unref();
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
