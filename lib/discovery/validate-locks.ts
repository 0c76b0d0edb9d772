import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { quote } from '../errors/messages.js';
import { isQueueListener } from '../interop/bull.adapter.js';
import { hasOnlyUnknownHosts } from '../interop/nestjs-cls.adapter.js';
import { describeUnsupportedCron, hasSchedule } from '../interop/schedule.adapter.js';
import { GATEWAY_HOOKS, isGateway } from '../interop/websockets.adapter.js';
import { findMethod } from '../interop/wrap-method.util.js';
import { describeMissingService, getInjectionAdvice, hasLockService } from '../invocation/inject-lock-service.util.js';
import { getLockDeclarations, type LockDeclaration } from '../invocation/locked-metadata.util.js';
import { captureConfigError } from '../invocation/resolve-invocation.js';
import { getLockModules, type ImportedLockModule } from '../lock-modules.util.js';
import { ScheduledJob } from '../scheduling/scheduled-job.js';
import { isSameProvider } from '../utils/provider-map.js';
import { describeLockInTransaction, findLocksInTransactions } from './find-locks-in-transactions.js';

/** One lock decorator of a provider or controller. A method with two lock decorators has two usages. */
export interface DecoratorUsage {
  readonly declaration: LockDeclaration;
  /** The name of the module that contains the provider or controller. */
  readonly module: string;
  /** The class of the provider or controller. */
  readonly type: Function;
  /** The instance, or undefined if Nest creates none at startup, as for a request-scoped class. */
  readonly instance: object | undefined;
  /** The instance or prototype that overrides the decorated method, or undefined if the method is not overridden. */
  readonly overriddenIn: object | undefined;
  readonly isTransient?: boolean;
}

/** The usage of a job or a leader in an instance. */
interface InstanceUsage extends DecoratorUsage {
  readonly instance: object;
}

const logger = new Logger('LockModule');

/**
 * Validates the LockModules and the lock decorators of an application. Logs one warning that lists the methods whose
 * lock may be ineffective. The locks themselves do not depend on this validation.
 *
 * @throws LockConfigError that lists everything that would fail at the first call.
 */
export function validateLocks(modules: ModulesContainer, usages: readonly DecoratorUsage[]): void {
  const lockModules = getLockModules(modules);
  const warnings = new Set([
    ...usages.flatMap(getOverrideWarnings),
    ...usages.flatMap(getJobNameWarnings),
    // A LockModule with the `transactions` option needs no warning, because it rejects such calls at run time.
    ...findLocksInTransactions(modules)
      .filter(({ service }) => !hasTransactions(lockModules, service))
      .map(describeLockInTransaction),
    ...getHostWarnings(modules, lockModules),
  ]);
  if (warnings.size > 0) logger.warn([...warnings].join('\n'));
  const errors = new Set([
    ...getModuleErrors(lockModules),
    ...usages.flatMap((usage) => getMethodError(usage, lockModules) ?? []),
    ...usages.flatMap((usage) => getHookError(modules, usage) ?? []),
    ...usages.flatMap((usage) => getScheduleError(usage) ?? []),
    ...getKeyErrors(getEffectiveUsages(usages)),
  ]);
  if (errors.size > 0) throw new LockConfigError([...errors].join('\n'));
}

/** Only a warning is possible, because the host may belong to a database that no lock uses. */
function getHostWarnings(modules: ModulesContainer, lockModules: readonly ImportedLockModule[]): string[] {
  if (!lockModules.some(({ options }) => options.transactions !== undefined) || !hasOnlyUnknownHosts(modules))
    return [];
  return [
    'The application uses @nestjs-cls/transactional, but the adapter in the option transactions has not got its ' +
      'TransactionHost. With transaction: true, the propagations REQUIRES_NEW and NOT_SUPPORTED would join the ' +
      'transaction. Pass the host, as in fromPrisma(prisma, { host }).',
  ];
}

/** Yields a message for each configuration error of the LockModules themselves. */
function* getModuleErrors(lockModules: readonly ImportedLockModule[]): Iterable<string> {
  for (const module of lockModules) {
    const { name, isRequestScoped } = module;
    if (isRequestScoped)
      yield `LockModule '${name}' depends on a request-scoped provider, so each request would get its own locks. Inject only singletons into its options.`;
    const { backend } = module.options;
    const others = lockModules.filter((other) => other !== module && other.name === name);
    if (others.some(({ options }) => !backend || !options.backend || !isSameProvider(options.backend, backend)))
      yield `LockModule '${name}' is imported twice with different backends, so their locks do not exclude each other. Import it once in the root module, or give the second one another name.`;
  }
  const responseFactories = new Set(
    lockModules.flatMap(({ options }) => findMethod(options, 'errorResponseFactory') ?? []),
  );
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
  // An overridden method may never be called, but LockExplorer starts a job or a leader in any case.
  if (overriddenIn !== undefined && declaration.start === undefined) return undefined;
  const hasService =
    instance === undefined ? lockModules.some(({ name }) => name === service) : hasLockService(instance, service);
  const operation = `${declaration.operation} in ${module}`;
  if (!hasService) return `${describeMissingService(operation, service)} ${getInjectionAdvice(service)}`;
  if (!transaction || hasTransactions(lockModules, service)) return undefined;
  return (
    `${operation} has transaction: true, but its LockModule has no option transactions. ` +
    'Pass the adapter of your ORM from nestjs-locked/transactions, such as fromTypeOrm(dataSource).'
  );
}

/**
 * Returns an error for a lock on a method whose caller ignores its promise, so that a lock error would be unhandled.
 */
function getHookError(
  modules: ModulesContainer,
  { declaration, type, overriddenIn }: DecoratorUsage,
): string | undefined {
  const { kind, name } = declaration;
  if (kind === 'interceptor' || kind === 'leader' || overriddenIn !== undefined) return undefined;
  const isHook = GATEWAY_HOOKS.includes(String(name)) && isGateway(modules, type);
  if (!isHook && !isQueueListener(Object(Reflect.get(type.prototype, name)))) return undefined;
  return (
    `${type.name}.${String(name)} is a ${isHook ? 'gateway hook' : 'queue listener'}, which nothing awaits, so a busy ` +
    'lock or an outage of the backend would end the process. Move the lock decorator to a separate method with ' +
    "reentrant: 'wait', and await that method in a try block."
  );
}

/** Returns an error for a job with `@OnOneInstance` whose schedule would not mean the same on several replicas. */
function getScheduleError({ declaration, type, isTransient }: DecoratorUsage): string | undefined {
  if (!declaration.isOnOneInstance) return undefined;
  const method: object = Object(Reflect.get(type.prototype, declaration.name));
  const problem =
    isTransient && hasSchedule(method)
      ? '@OnOneInstance cannot hide the job of a transient provider from @nestjs/schedule. Make the class a singleton.'
      : describeUnsupportedCron(method);
  return problem && `${type.name}.${String(declaration.name)}: ${problem}`;
}

/** Returns a warning if a subclass overrides a locked method without repeating the lock decorator. */
function getOverrideWarnings({ declaration, overriddenIn }: DecoratorUsage): string[] {
  // The hook of a leader and a method with @OnOneInstance do not acquire the lock themselves, so an override is safe.
  if (declaration.kind === 'leader' || declaration.isOnOneInstance) return [];
  // Ignore an override on the instance, which is usually a test stub. Only a prototype has its own `constructor`.
  if (overriddenIn === undefined || !Object.hasOwn(overriddenIn, 'constructor')) return [];
  if (
    getLockDeclarations(overriddenIn).some(({ name, isOnOneInstance }) => name === declaration.name && !isOnOneInstance)
  )
    return [];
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
  return declaration.isNamedByClass?.() && instance
    ? `${instance.constructor.name}.${String(declaration.name)}`
    : undefined;
}

/**
 * Returns the usages of the jobs and leaders that have an instance. The usages of a subclass come first. If it repeats
 * a decorator, that one replaces the decorator of the base class.
 */
export function getEffectiveUsages(usages: readonly DecoratorUsage[]): InstanceUsage[] {
  const effective: InstanceUsage[] = [];
  for (const usage of usages) {
    const { instance, declaration } = usage;
    const { kind, name, isOnOneInstance } = declaration;
    if (instance === undefined || (kind !== 'job' && kind !== 'leader')) continue;
    const replacesUsage = (other: InstanceUsage): boolean =>
      isSameProvider(other.instance, instance) &&
      other.declaration.kind === kind &&
      other.declaration.name === name &&
      other.declaration.isOnOneInstance === isOnOneInstance;
    if (!effective.some(replacesUsage)) effective.push({ ...usage, instance });
  }
  return effective;
}

/** Yields a message for each key of a job or a leader that is invalid, or that two of them must not share. */
function* getKeyErrors(usages: readonly InstanceUsage[]): Iterable<string> {
  const usagesByKey = new Map<string, InstanceUsage[]>();
  for (const usage of usages) {
    const { getKey, configError, operation, kind, isOnOneInstance, service } = usage.declaration;
    if (getKey === undefined || configError !== undefined) continue;
    const keyError = captureConfigError(operation, () => getKey(usage.instance));
    if (keyError !== undefined) {
      yield keyError.message;
      continue;
    }
    const key = getKey(usage.instance);
    if (kind === 'job' && !isOnOneInstance) yield* getNestedKeyErrors(key, usage);
    const group = JSON.stringify([kind, isOnOneInstance, service, key]);
    const others = usagesByKey.get(group) ?? [];
    yield* others.flatMap((other) => describeSharedKey(key, other, usage) ?? []);
    usagesByKey.set(group, [...others, usage]);
  }
}

/** Returns an error if a `@Locked` beside this `@WithoutOverlapping` locks its key again, which fails each call. */
function getNestedKeyErrors(key: string, { declaration, type }: InstanceUsage): string[] {
  // The decorators of a method are listed from the bottom to the top.
  const stack = getLockDeclarations(findMethod(type.prototype, declaration.name) ?? {});
  const position = stack.indexOf(declaration);
  const isConflict = ({ fixedKeys = [], isReentrant, service }: LockDeclaration, index: number): boolean =>
    service === declaration.service && fixedKeys.includes(key) && !(isReentrant && index < position);
  if (position === -1 || !stack.some(isConflict)) return [];
  return [
    `${declaration.operation} locks ${quote(key)} twice, with @Locked and with @WithoutOverlapping, whose default key ` +
      'is that of the job. Remove that key from @Locked to skip a tick while the key is busy, or give ' +
      '@WithoutOverlapping another key to wait for it.',
  ];
}

/**
 * Returns why two usages of one decorator must not have the same key, or undefined if they may. Different methods may
 * exclude each other with `@WithoutOverlapping`.
 */
function describeSharedKey(key: string, first: InstanceUsage, second: InstanceUsage): string | undefined {
  const { name } = first.type;
  const { kind, isOnOneInstance, isNamedByClass } = first.declaration;
  if (first.type === second.type && !isSameProvider(first.instance, second.instance)) {
    const keyFunction = `(self: ${name}) => \`${key}:\${self.target}\``;
    const [effect, example] =
      kind === 'leader'
        ? ['only one of them would lead', `@LeaderElection(${keyFunction})`]
        : ['each would run only a part of its ticks', `key: ${keyFunction}`];
    return (
      `Several instances of ${name} have the key ${quote(key)}, so ${effect}. Provide the class in one module only, ` +
      `or make the key depend on the instance, as in ${example}.`
    );
  }
  if (isNamedByClass?.() && second.declaration.isNamedByClass?.())
    return `Two classes have a job with the key ${key}. Set another key in one of them.`;
  if (kind === 'leader') {
    return (
      `${name} and ${second.type.name} have the key ${quote(key)}, so only one of them would lead. Give each class ` +
      'its own @LeaderElection with another key, or let one leader start the work of both.'
    );
  }
  if (!isOnOneInstance) return undefined;
  const methods = [first, second].map(({ type, declaration }) => `${type.name}.${String(declaration.name)}`);
  return (
    `${methods.join(' and ')} have the key ${quote(key)}, so each would run only a part of its ticks. Set another ` +
    'key in one of them.'
  );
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
