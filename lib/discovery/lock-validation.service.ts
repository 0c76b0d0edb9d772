import { types } from 'node:util';
import { Inject, Injectable, Logger, type OnModuleDestroy, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { wrapRouteHandlers } from '../interceptors/wrap-route-handlers.js';
import { describeMissingService, hasLockService } from '../invocation/inject-lock-service.util.js';
import { getLockDeclarations, type LockDeclaration } from '../invocation/locked-metadata.util.js';
import type { LockService } from '../lock.service.js';
import { ScheduledJob } from '../scheduling/scheduled-job.js';
import { detachListeners } from './detach-listeners.js';
import { detectDuplicatePackage } from './detect-duplicate-package.js';
import { findDecoratorUsages, type DecoratorUsage } from './find-decorator-usages.js';
import { getLockModules, type ImportedLockModule } from './lock-modules.util.js';
import { findClassMethods, findProvidersWithMethods } from './providers.util.js';

/** The key that is inspected at startup to check whether a backend responds. No caller locks it. */
const STARTUP_KEY = 'nestjs-locked:startup';

/**
 * Validates all LockModules, and all methods with a lock decorator such as `@Locked`, when the application starts. This
 * service throws a single LockConfigError that lists everything that would fail at the first call. It logs one warning
 * that lists the methods whose lock may be ineffective, and one warning for each backend that does not respond. The
 * locks themselves do not depend on this validation.
 *
 * The constructor also wraps listeners and route handlers, because it runs before Nest reads those methods.
 */
@Injectable()
export class LockValidationService implements OnModuleInit, OnModuleDestroy {
  private readonly logger = new Logger('LockModule');
  private readonly locksInTransactions: readonly LockDeclaration[];
  private isClosing = false;

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {
    this.locksInTransactions = findLocksInTransactions(modules);
    detachListeners(modules);
    wrapRouteHandlers(modules);
    const message = detectDuplicatePackage(modules);
    if (message === undefined) return;
    // Log the message too, because Nest may first fail with its own error about the unresolved LockService.
    this.logger.error(message);
    throw new LockConfigError(message);
  }

  onModuleInit(): void {
    const lockModules = getLockModules(this.modules);
    const usages = [...findDecoratorUsages(this.modules)];
    const warnings = new Set([
      ...usages.flatMap(getOverrideWarnings),
      ...usages.flatMap(getJobNameWarnings),
      ...this.getTransactionWarnings(lockModules),
    ]);
    if (warnings.size > 0) this.logger.warn([...warnings].join('\n'));
    const errors = new Set([
      ...getModuleErrors(lockModules),
      ...usages.flatMap((usage) => getMethodError(usage, lockModules) ?? []),
      ...getDuplicateJobErrors(usages),
    ]);
    if (errors.size > 0) throw new LockConfigError([...errors].join('\n'));
    for (const { name, service } of lockModules) if (service !== undefined) void this.checkBackend(name, service);
  }

  onModuleDestroy(): void {
    this.isClosing = true;
  }

  /**
   * Returns a warning for each lock that seems to be acquired inside a transaction. A LockModule with the
   * `transactions` option needs no warning, because it rejects such calls at run time.
   */
  private getTransactionWarnings(lockModules: readonly ImportedLockModule[]): string[] {
    const uncheckedLocks = this.locksInTransactions.filter(({ service }) => !hasTransactions(lockModules, service));
    return uncheckedLocks.map(
      ({ operation }) =>
        `${operation}: a decorator above the lock decorator seems to open a transaction. Then the lock is released before the commit, ` +
        'and updates can be lost. Put the lock decorator above it.',
    );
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

/** Yields a message for each configuration error of the LockModules themselves. */
function* getModuleErrors(lockModules: readonly ImportedLockModule[]): Iterable<string> {
  for (const module of lockModules) {
    const { name, isRequestScoped } = module;
    if (isRequestScoped)
      yield `LockModule '${name}' depends on a request-scoped provider, so each request would get its own locks. Inject only singletons into its options.`;
    const { backend } = module.options;
    const others = lockModules.filter((other) => other !== module && other.name === name);
    if (others.some(({ options }) => backend === undefined || options.backend !== backend))
      yield `LockModule '${name}' is imported twice with different backends, so their locks do not exclude each other. Import it once in the root module, or give the second one another name.`;
  }
  const responseFactories = new Set(lockModules.flatMap(({ options }) => options.errorResponseFactory ?? []));
  if (responseFactories.size > 1)
    yield 'Several LockModules set errorResponseFactory. Set it in one of them, because it applies to the whole application.';
}

/** Returns the reason why every call of a method would fail, or undefined if the method is configured correctly. */
function getMethodError(
  { declaration, module, instance, overriddenIn }: DecoratorUsage,
  lockModules: readonly ImportedLockModule[],
): string | undefined {
  const { service, transaction, configError } = declaration;
  if (configError !== undefined) return configError.message;
  if (overriddenIn !== undefined) return undefined;
  const hasService =
    instance === undefined ? lockModules.some(({ name }) => name === service) : hasLockService(instance, service);
  const operation = `${declaration.operation} in ${module}`;
  if (!hasService) return describeMissingService(operation, service);
  if (!transaction || hasTransactions(lockModules, service)) return undefined;
  return (
    `${operation} has transaction: true, but its LockModule has no option transactions. Add new FencedTransactions({ … }) ` +
    'of nestjs-locked/transactions.'
  );
}

/** Returns a warning if a subclass overrides a locked method without repeating the lock decorator. */
function getOverrideWarnings({ declaration, overriddenIn }: DecoratorUsage): string[] {
  // Ignore an override on the instance, which is usually a test stub. Only a prototype has its own `constructor`.
  if (overriddenIn === undefined || !Object.hasOwn(overriddenIn, 'constructor')) return [];
  if (getLockDeclarations(overriddenIn).some(({ name }) => name === declaration.name)) return [];
  return [
    `${overriddenIn.constructor.name}.${String(declaration.name)} overrides ${declaration.operation}, but does not repeat its lock decorator. ` +
      'It runs without the lock, except where it calls super. Repeat the decorator, or rename the method.',
  ];
}

/**
 * Returns the `Class.method` name of a job that has no `key` option, or undefined for all other methods. An inherited
 * job is named after the subclass.
 */
function getDefaultJobName({ declaration, instance }: DecoratorUsage): string | undefined {
  return declaration.isNamedByClass && instance
    ? `${instance.constructor.name}.${String(declaration.name)}`
    : undefined;
}

/** Returns an error for each job name that two classes use, because one of those jobs would never run. */
function getDuplicateJobErrors(usages: readonly DecoratorUsage[]): string[] {
  const classesByJobName = new Map<string, unknown>();
  return usages.flatMap((usage) => {
    const name = getDefaultJobName(usage);
    const type = usage.instance?.constructor;
    if (name === undefined) return [];
    const isUnique = (classesByJobName.get(name) ?? type) === type;
    classesByJobName.set(name, type);
    return isUnique ? [] : `Two classes have a job with the name ${name}. Set another key in one of them.`;
  });
}

/** Returns a warning if a job is named after a class whose name seems to be minified. */
function getJobNameWarnings(usage: DecoratorUsage): string[] {
  const name = getDefaultJobName(usage);
  // A class name counts as minified if it has fewer than three characters, or if the bundler has renamed this package's
  // own ScheduledJob class. The name _ScheduledJob does not count as renamed, because esbuild may produce it without
  // minifying. The length check is needed because ScheduledJob keeps its name if the bundle excludes this package.
  const isMinified = name !== undefined && (name.indexOf('.') < 3 || !ScheduledJob.name.endsWith('ScheduledJob'));
  if (!isMinified) return [];
  return [
    `${name} has the name of a minified class, which may change with each build. Then old and new replicas both run its ` +
      'ticks. Set key in its decorator, or let the bundler keep the names of classes.',
  ];
}

/** Returns whether the LockModule with this name can open transactions. */
function hasTransactions(lockModules: readonly ImportedLockModule[], service: string): boolean {
  return lockModules.some(({ name, options }) => name === service && options.transactions !== undefined);
}

/**
 * Returns the lock decorators that seem to have a transaction decorator above them. Call this function before
 * `detachListeners` and `wrapRouteHandlers`, because their wrappers would hide the transaction decorator.
 *
 * Most transaction decorators, like that of `typeorm-transactional`, are recognized by the source text of their
 * wrapper. `@nestjs-cls/transactional` wraps the method in a Proxy, which has no source text. So a Proxy counts as a
 * transaction if the application has a TransactionHost. The exception is a method that also has a Proxy below the lock
 * decorator: then the lower Proxy is the transaction, and the upper one is `@UseCls`.
 */
function findLocksInTransactions(modules: ModulesContainer): readonly LockDeclaration[] {
  const hasTransactionHost = findProvidersWithMethods(modules, 'withoutTransaction').length > 0;
  const opensTransaction = (outerMethod: object, innerMethod: unknown): boolean =>
    types.isProxy(outerMethod)
      ? hasTransactionHost && !types.isProxy(innerMethod)
      : hasTransactionCall(String(outerMethod));
  return [...findClassMethods(modules)].flatMap(({ prototype, name, method }) =>
    getLockDeclarations(prototype).filter(
      (declaration) =>
        declaration.name === name &&
        declaration.method !== method &&
        opensTransaction(method, declaration.originalMethod),
    ),
  );
}

/**
 * Returns whether source text calls a function such as `runInTransaction`. Names such as `startTransaction` do not
 * count, because monitoring tools use them to measure a call.
 */
function hasTransactionCall(source: string): boolean {
  return /(?<!\b(?:start|get|end|set)\w*)transaction(?:al)?\)?\(/i.test(source);
}
