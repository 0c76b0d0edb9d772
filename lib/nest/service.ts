import 'reflect-metadata';
import { Inject, Injectable, Logger, type OnApplicationBootstrap, Optional, SetMetadata } from '@nestjs/common';
import { LockConfigError } from '../core/errors.js';
import { readOwner } from '../core/inspection.js';
import { LockManager } from '../core/lock-manager.js';
import { Reporter } from '../reports/reporter.js';

const logger = new Logger('LockService');

/** Marks the class LockService of each copy of this package. */
const LOCK_SERVICE = 'nestjs-locked:LockService';

/**
 * Acquires, inspects and releases locks. LockModule provides it:
 *
 * ```ts
 * constructor(private readonly locks: LockService) {}
 *
 * async ship(id: string): Promise<void> {
 *   await this.locks.run(`order:${id}`, () => this.send(id)); // other calls for this order wait until it has ended
 * }
 * ```
 *
 * When the application shuts down, it accepts no more requests. Those that it has still get their locks, and have `drainMs`
 * milliseconds to end (default: 10 000). After that, they lose their locks, and new calls fail with LockBackendError.
 */
@SetMetadata(LOCK_SERVICE, true)
@Injectable()
export class LockService extends LockManager {
  private readonly reporter = new Reporter({
    runtime: this.runtime,
    queues: this.queues,
    owner: readOwner(this.defaults.ownerAt(undefined)),
    warn: (text) => logger.warn(text),
  }).start();

  override async close(): Promise<void> {
    await this.drain();
    this.reporter.end();
    await super.close();
  }
}

/** Returns whether an injection token is the class LockService of another copy of this package. */
export function isOfAnotherCopy(token: unknown): boolean {
  return typeof token === 'function' && token !== LockService && Reflect.hasOwnMetadata(LOCK_SERVICE, token);
}

/** Name of a LockModule without the option `name`. */
export const DEFAULT_NAME = 'default';

/**
 * Returns the injection token of a LockService, for example for `overrideProvider` in a test. Without a name, it is
 * the class LockService. Otherwise it belongs to `LockModule.forRoot({ name })`.
 *
 * @throws LockConfigError if the name is not a string or is empty.
 */
export function getLockServiceToken(name: string = DEFAULT_NAME): typeof LockService | string {
  if (typeof name !== 'string' || name === '') {
    const found = name === '' ? "''" : typeof name;
    throw new LockConfigError(`The name of a LockModule must be a string that is not empty, not ${found}`);
  }
  return name === DEFAULT_NAME ? LockService : `LockService:${name}`;
}

/**
 * Injects the LockService of the LockModule with this name, if an application has several:
 *
 * ```ts
 * constructor(@InjectLockService('reports') private readonly locks: LockService) {}
 * ```
 *
 * Default: the LockModule without a name.
 *
 * @throws LockConfigError if the name is not a string or is empty.
 */
export function InjectLockService(name?: string): ParameterDecorator & PropertyDecorator {
  return Inject(getLockServiceToken(name));
}

/** An instance with the lock services that Nest has injected into it. */
type Instance = Readonly<Record<symbol, LockManager | undefined>> | undefined;

/**
 * Makes Nest inject a lock service into every instance of a class, as a property with a symbol as its name. So each instance
 * uses the locks of its own application, even if several run in one process.
 *
 * Returns how to find the service of an instance. That throws LockConfigError with the name of the `site` if there is none.
 */
export function injectLockService(prototype: object, name: string, site: string): (instance: unknown) => LockManager {
  const property = propertyOf(name);
  if (!Reflect.hasMetadata(property, prototype)) {
    Reflect.defineMetadata(property, true, prototype);
    Inject(getLockServiceToken(name))(prototype, property);
    // If the service is missing, the start-up check and the first call report it with the name of the method. The error
    // of Nest would name the symbol.
    Optional()(prototype, property);
  }
  return (instance) => {
    const service = (instance as Instance)?.[property];
    if (service !== undefined) return service;
    throw new LockConfigError(
      `${withoutService(site, name)} In a test, call giveLocks(instance, locks) of nestjs-locked/testing. A constructor ` +
        'cannot call the method: call it in onModuleInit.',
    );
  };
}

/** Returns whether an instance has the lock service with this name. */
export function hasLockService(instance: object, name: string): boolean {
  return (instance as Instance)?.[propertyOf(name)] !== undefined;
}

/** Sets the lock service of an instance that Nest did not create. */
export function giveLockService(instance: object, name: string, service: LockManager): void {
  Object.defineProperty(instance, propertyOf(name), { value: service, configurable: true, writable: true });
}

/** Returns what is wrong if the instance of a locked method has no lock service. */
export function withoutService(site: string, name: string): string {
  return (
    `${site} needs the lock service '${name}', but its instance has none. Import ${howToImport(name)} in the root module, ` +
    'or with isGlobal: false in the module of the class. Its options must not depend on the class, and Nest must create ' +
    'the instance: with new, useFactory or useValue it does not.'
  );
}

/**
 * Calls `start` with each instance of a class when its application has started, and with the lock service of the instance.
 * The application does not start if there is no such service. Returns how to find it, as `injectLockService` does.
 */
export function onStart(
  prototype: Partial<OnApplicationBootstrap>,
  service: string,
  site: string,
  start: (instance: object, locks: LockManager) => void,
): (instance: unknown) => LockManager {
  const locksOf = injectLockService(prototype, service, site);
  const own = prototype.onApplicationBootstrap;
  prototype.onApplicationBootstrap = async function (this: OnApplicationBootstrap) {
    await own?.call(this);
    start(this, locksOf(this));
  };
  return locksOf;
}

function propertyOf(name: string): symbol {
  return Symbol.for(`nestjs-locked:${name}`);
}

/** Returns the import that provides a lock service, for error messages. */
export function howToImport(name: string): string {
  return name === DEFAULT_NAME ? 'LockModule.forRoot()' : `LockModule.forRoot({ name: '${name}', … })`;
}
