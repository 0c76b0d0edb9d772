import 'reflect-metadata';
import { Inject, type OnApplicationBootstrap, Optional } from '@nestjs/common';
import { LockManager } from '../core/lock-manager.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { DEFAULT_NAME } from '../lock.constants.js';
import { getLockServiceToken } from './get-lock-service-token.util.js';

/** An instance with the lock services that Nest has injected into it. */
type Instance = Readonly<Record<symbol, LockManager | undefined>> | undefined;

/**
 * Makes Nest inject a lock service into every instance of a class, as a property with a symbol as its name. So each instance
 * uses the locks of its own application, even if several run in one process.
 *
 * Returns how to find the service of an instance. That throws LockConfigError with the name of the `operation` if there is none.
 */
export function injectLockService(
  prototype: object,
  name: string,
  operation: string,
): (instance: unknown) => LockManager {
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
      `${withoutService(operation, name)} In a test, call attachLockService(instance, locks) of nestjs-locked/testing. A constructor ` +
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
export function withoutService(operation: string, name: string): string {
  return (
    `${operation} needs the lock service '${name}', but its instance has none. Import ${howToImport(name)} in the root module, ` +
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
  operation: string,
  start: (instance: object, locks: LockManager) => void,
): (instance: unknown) => LockManager {
  const locksOf = injectLockService(prototype, service, operation);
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
