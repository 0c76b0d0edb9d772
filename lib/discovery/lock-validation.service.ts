import { types } from 'node:util';
import { Inject, Injectable, Logger, type OnModuleDestroy, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import { type ImportedLockModule, importedLockModules } from './lock-modules.util.js';
import { ScheduledJob } from '../scheduling/scheduled-job.js';
import { declarationsOf, type LockedDeclaration } from '../invocation/lock-metadata.util.js';
import { reportHandlers } from '../interceptors/handler-tracker.js';
import { hasLockService, withoutService } from '../invocation/lock-service-injection.util.js';
import type { LockService } from '../lock.service.js';
import { copiesProblem } from './duplicate-package.check.js';
import { findProvided, type LockedMethod, lockedMethodsIn, methodsIn } from './lock.explorer.js';
import { separateUnawaitedCalls } from './detach-listeners.js';

/** A key that no caller locks, to ask whether a backend answers. */
const STARTUP_KEY = 'nestjs-locked:startup';

/**
 * Checks all LockModules, and all methods with a lock decorator such as `@Locked`, when the application starts. Throws one
 * LockConfigError that lists everything that would fail at the first call. Logs one warning that lists methods which may
 * run without a lock, and one for each backend that does not answer. The locks themselves do not need this check.
 */
@Injectable()
export class LockStartupCheck implements OnModuleInit, OnModuleDestroy {
  private readonly logger = new Logger('LockModule');
  private readonly inTransactions: readonly LockedDeclaration[];
  private isClosing = false;

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {
    this.inTransactions = locksInTransactions(modules);
    separateUnawaitedCalls(modules);
    reportHandlers(modules);
    const problem = copiesProblem(modules);
    if (problem === undefined) return;
    // Also in the log, because Nest may report a class that lacks its LockService first.
    this.logger.error(problem);
    throw new LockConfigError(problem);
  }

  onModuleInit(): void {
    const imported = importedLockModules(this.modules);
    const methods = [...lockedMethodsIn(this.modules)];
    const warnings = new Set([
      ...methods.flatMap(overrideWarning),
      ...methods.flatMap(jobNameWarning),
      ...this.transactionWarnings(imported),
    ]);
    if (warnings.size > 0) this.logger.warn([...warnings].join('\n'));
    const problems = new Set([
      ...moduleProblems(imported),
      ...methods.flatMap((method) => methodProblem(method, imported) ?? []),
      ...sameJobNames(methods),
    ]);
    if (problems.size > 0) throw new LockConfigError([...problems].join('\n'));
    for (const { name, service } of imported) if (service !== undefined) void this.checkBackend(name, service);
  }

  onModuleDestroy(): void {
    this.isClosing = true;
  }

  /** With the option `transactions`, such a call fails instead. */
  private transactionWarnings(imported: readonly ImportedLockModule[]): string[] {
    const unchecked = this.inTransactions.filter(({ service }) => !hasTransactions(imported, service));
    return unchecked.map(
      ({ operation }) =>
        `${operation}: a decorator above the lock decorator seems to open a transaction. Then the lock is released before the commit, ` +
        'and updates can be lost. Put the lock decorator above it.',
    );
  }

  /** The application starts meanwhile, because the backend may answer by the time of the first call. */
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

function* moduleProblems(imported: readonly ImportedLockModule[]): Iterable<string> {
  for (const module of imported) {
    const { name, isRequestScoped } = module;
    if (isRequestScoped)
      yield `LockModule '${name}' depends on a request-scoped provider, so each request would get its own locks. Inject only singletons into its options.`;
    const { backend } = module.options;
    const others = imported.filter((other) => other !== module && other.name === name);
    if (others.some(({ options }) => backend === undefined || options.backend !== backend))
      yield `LockModule '${name}' is imported twice with different backends, so their locks do not exclude each other. Import it once in the root module, or give the second one another name.`;
  }
  const answers = new Set(imported.flatMap(({ options }) => options.errorResponseFactory ?? []));
  if (answers.size > 1)
    yield 'Several LockModules set errorResponseFactory. Set it in one of them, because it applies to the whole application.';
}

/** Returns why the calls of a method would fail. */
function methodProblem(
  { locked, module, instance, overriddenIn }: LockedMethod,
  imported: readonly ImportedLockModule[],
): string | undefined {
  const { service, transaction, problem } = locked;
  if (problem !== undefined) return problem.message;
  if (overriddenIn !== undefined) return undefined;
  const hasService =
    instance === undefined ? imported.some(({ name }) => name === service) : hasLockService(instance, service);
  const operation = `${locked.operation} in ${module}`;
  if (!hasService) return withoutService(operation, service);
  if (!transaction || hasTransactions(imported, service)) return undefined;
  return (
    `${operation} has transaction: true, but its LockModule has no option transactions. Add new FencedTransactions({ … }) ` +
    'of nestjs-locked/transactions.'
  );
}

function overrideWarning({ locked, overriddenIn }: LockedMethod): string[] {
  // Only prototypes have a constructor of their own. A method of an instance is a stub of a test.
  if (overriddenIn === undefined || !Object.hasOwn(overriddenIn, 'constructor')) return [];
  if (declarationsOf(overriddenIn).some(({ name }) => name === locked.name)) return [];
  return [
    `${overriddenIn.constructor.name}.${String(locked.name)} overrides ${locked.operation}, but does not repeat its lock decorator. ` +
      'It runs without the lock, except where it calls super. Repeat the decorator, or rename the method.',
  ];
}

/** Returns the name of a job that its class gives it. Jobs that a class inherits are its own. */
function jobNameOf({ locked, instance }: LockedMethod): string | undefined {
  return locked.isNamedByClass && instance ? `${instance.constructor.name}.${String(locked.name)}` : undefined;
}

/** Returns the jobs of which one would never run, because another class has a job with its name. */
function sameJobNames(methods: readonly LockedMethod[]): string[] {
  const classes = new Map<string, unknown>();
  return methods.flatMap((method) => {
    const name = jobNameOf(method);
    const type = method.instance?.constructor;
    if (name === undefined) return [];
    const isFirst = (classes.get(name) ?? type) === type;
    classes.set(name, type);
    return isFirst ? [] : `Two classes have a job with the name ${name}. Set another key in one of them.`;
  });
}

function jobNameWarning(method: LockedMethod): string[] {
  const name = jobNameOf(method);
  // esbuild may call this class _ScheduledJob. A bundle of the application alone does not rename it.
  const isMinified = name !== undefined && (name.indexOf('.') < 3 || !ScheduledJob.name.endsWith('ScheduledJob'));
  if (!isMinified) return [];
  return [
    `${name} has the name of a minified class, which may change with each build. Then old and new replicas both run its ` +
      'ticks. Set key in its decorator, or let the bundler keep the names of classes.',
  ];
}

/** Returns whether the LockModule with this name can open transactions. */
function hasTransactions(imported: readonly ImportedLockModule[], service: string): boolean {
  return imported.some(({ name, options }) => name === service && options.transactions !== undefined);
}

/**
 * Returns the lock decorators below a decorator that seems to open a transaction. Call it before other methods are wrapped.
 *
 * The source text tells, for example with `typeorm-transactional`. A Proxy has none: `@nestjs-cls/transactional` uses one, and
 * its applications have a TransactionHost. If one stands below, that is the transaction, and the one above is `@UseCls`.
 */
function locksInTransactions(modules: ModulesContainer): readonly LockedDeclaration[] {
  const hasHost = findProvided(modules, 'withoutTransaction').length > 0;
  const opensTransaction = (above: object, below: unknown): boolean =>
    types.isProxy(above) ? hasHost && !types.isProxy(below) : callsTransaction(String(above));
  return [...methodsIn(modules)].flatMap(({ prototype, name, method }) =>
    declarationsOf(prototype).filter(
      (locked) => locked.name === name && locked.method !== method && opensTransaction(method, locked.below),
    ),
  );
}

/** `startTransaction` alone may be a tool that measures the call. */
function callsTransaction(source: string): boolean {
  return /(?<!\b(?:start|get|end|set)\w*)transaction(?:al)?\)?\(/i.test(source);
}
