import { Inject, Logger, Optional } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { getEagerModules } from '../../../interop/nest-core.adapter.js';
import { walkPrototypeChain } from '../../../interop/wrap-method.util.js';
import { LOCK_MODULE_NAME } from '../../../lock.constants.js';
import { hasSchedule } from '../interop/schedule.adapter.js';
import { getJobDeclarations, type JobDeclaration } from './job-declaration.js';

/** The property into which Nest injects the `ModulesContainer` of the application. */
const MODULES = Symbol.for('nestjs-locked:modules');

/** The classes with a job or a leader in one application. */
interface WatchedClasses {
  /** The classes of which Nest has created an instance. */
  readonly instantiated: Set<Function>;
  /** The classes that LockExplorer has found, or undefined before it has scanned the application. */
  explored?: ReadonlySet<unknown>;
}

const classesByApplication = new WeakMap<ModulesContainer, WatchedClasses>();
const logger = new Logger('LockModule');

/**
 * Makes Nest inject the `ModulesContainer` into each instance of a class, for two purposes:
 * - A declaration can prepare an instance for its application, before `@nestjs/schedule` looks at the instance.
 * - A warning is logged if JobExplorer will never start the jobs or the leader of the class. Nest calls no hook in a
 *   lazy module, but it injects properties there, so the property has a setter that checks the class.
 *
 * The setter never throws, because it also runs in unit tests that do not start the application.
 */
export function watchInstances(prototype: object): void {
  if (MODULES in prototype) return;
  Object.defineProperty(prototype, MODULES, {
    configurable: true,
    set(this: object, modules: ModulesContainer | undefined) {
      Object.defineProperty(this, MODULES, { value: modules, configurable: true, writable: true });
      // Test tools such as Suites inject a mock, which belongs to no application.
      if (typeof modules?.applicationId !== 'string') return;
      for (const { prepare } of walkPrototypeChain(this).flatMap(getJobDeclarations)) prepare?.(this, modules);
      checkClass(this.constructor, modules);
    },
  });
  Inject(ModulesContainer)(prototype, MODULES);
  Optional()(prototype, MODULES);
}

/** Records the classes that LockExplorer has found, and warns about the other classes that Nest has instantiated. */
export function setExploredClasses(modules: ModulesContainer, explored: ReadonlySet<unknown>): void {
  const classes = getWatchedClasses(modules);
  classes.explored = explored;
  for (const type of classes.instantiated) warnIfNotExplored(type, classes);
}

/** Logs one warning that names the scheduled jobs and the leader of a class, and why they never run. */
export function warnNeverRuns(type: Function, reason: string): void {
  const prototype = type.prototype as object;
  const describe = ({ kind, name }: JobDeclaration): string[] => {
    if (kind === 'leader') return [`${type.name} never becomes the leader`];
    // A job without a schedule needs no start, because the application calls it.
    const isScheduled = hasSchedule(Reflect.get(prototype, name));
    return isScheduled ? [`${type.name}.${String(name)} never runs`] : [];
  };
  const effects = new Set(walkPrototypeChain(prototype).flatMap(getJobDeclarations).flatMap(describe));
  if (effects.size > 0) logger.warn(`${[...effects].join(' and ')}, because ${reason}`);
}

/** Checks each class once. Instances are not compared, because a lazy module may create shared providers again. */
function checkClass(type: Function, modules: ModulesContainer): void {
  const classes = getWatchedClasses(modules);
  if (classes.instantiated.has(type)) return;
  classes.instantiated.add(type);
  if (getEagerModules(modules).some(({ providers }) => providers.has(LOCK_MODULE_NAME)))
    warnIfNotExplored(type, classes);
  else
    warnNeverRuns(type, 'the application starts without LockModule. Import LockModule.forRoot() in the root module.');
}

function warnIfNotExplored(type: Function, { explored }: WatchedClasses): void {
  if (explored === undefined || explored.has(type)) return;
  warnNeverRuns(
    type,
    'its class belongs to a lazy module, or was created with ModuleRef. Provide it in a module that is loaded at startup.',
  );
}

function getWatchedClasses(modules: ModulesContainer): WatchedClasses {
  const classes = classesByApplication.get(modules) ?? { instantiated: new Set() };
  classesByApplication.set(modules, classes);
  return classes;
}
