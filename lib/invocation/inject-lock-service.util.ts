import 'reflect-metadata';
import { Inject, Optional } from '@nestjs/common';
import type { LockManager } from '../core/lock-manager.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { withDocsLink } from '../errors/messages.js';
import { walkPrototypeChain } from '../interop/wrap-method.util.js';
import { DEFAULT_MODULE_NAME } from '../lock.constants.js';
import { getLockServiceToken } from '../lock.service.js';
import { getLockDeclarations } from './lock-declaration.util.js';
import { MockSubstitute } from './mock-substitute.js';

const FACTORY_ADVICE =
  'If you need the factory, pass it the LockService, and call locks.run(key, callback) in place of the decorator.';

/** An instance with the lock services that Nest has injected into it. */
type Instance = Readonly<Record<symbol, LockManager | undefined>> | undefined;

/**
 * Makes Nest inject a lock service into every instance of a class, as a symbol-keyed property. Each instance therefore
 * uses the locks of its own application, even if several applications run in one process.
 *
 * @param name The name of the LockModule.
 * @param operation The name of the decorated method, for error messages.
 * @returns A function that returns the lock service of an instance. It throws LockConfigError if the instance has none,
 * or if it has a mock and NODE_ENV is `production`.
 */
export function injectLockService(
  prototype: object,
  name: string,
  operation: string,
): (instance: unknown) => LockManager {
  const property = getServiceProperty(name);
  if (!Reflect.hasMetadata(property, prototype)) {
    Reflect.defineMetadata(property, true, prototype);
    Inject(getLockServiceToken(name))(prototype, property);
    // The dependency is optional, so that the startup validation or the first call reports a missing service, in an
    // error that names the method. Nest's own error would only name the symbol.
    Optional()(prototype, property);
  }
  return (instance) => {
    const service = (instance as Instance)?.[property];
    if (service !== undefined) return MockSubstitute.resolve(service, operation);
    // The startup validation finds most other causes, so the advice for tests comes first.
    const token = name === DEFAULT_MODULE_NAME ? 'LockService' : `getLockServiceToken('${name}')`;
    const advice =
      `In a test, add { provide: ${token}, useValue: new NoopLockService() } to the providers, or call ` +
      `attachLockService() of nestjs-locked/testing. In an application, import ${formatModuleImport(name)}, and let ` +
      'Nest create the instance, without useFactory.';
    throw new LockConfigError(
      withDocsLink(`${describeMissingService(operation, name)} ${advice}`, 'missing-lock-service'),
    );
  };
}

/** Returns whether an instance has the lock service with this name. */
export function hasLockService(instance: object, name: string): boolean {
  return (instance as Instance)?.[getServiceProperty(name)] !== undefined;
}

/** Sets the lock service of an instance that Nest did not create. */
export function setLockService(instance: object, name: string, service: LockManager): void {
  Object.defineProperty(instance, getServiceProperty(name), { value: service, configurable: true, writable: true });
}

/** Returns the first sentence of the error for a locked method whose instance has no lock service. */
export function describeMissingService(operation: string, name: string): string {
  return `${operation} needs the lock service '${name}', but that service was not injected.`;
}

/** Returns what an application must import so that Nest can inject the lock service with this name. */
export function getImportAdvice(name: string): string {
  return `Import ${formatModuleImport(name)} in the root module, or with isGlobal: false in the module of the class.`;
}

/** Returns all that an application must do so that Nest injects the lock service with this name into a class. */
export function getInjectionAdvice(name: string, prototype: object): string {
  const declarations = walkPrototypeChain(prototype).flatMap(getLockDeclarations);
  const { factoryAdvice = FACTORY_ADVICE } = declarations.find((each) => each.factoryAdvice !== undefined) ?? {};
  return (
    'Nest must create the instance, so replace new, useFactory or useValue with providers: [TheClass]. ' +
    `${factoryAdvice} Otherwise, check the module. ${getImportAdvice(name)} Its options must not depend on the class.`
  );
}

/** The part `service:` keeps the names of modules apart from the other symbols of the package. */
function getServiceProperty(name: string): symbol {
  return Symbol.for(`nestjs-locked:service:${name}`);
}

/** Returns the source text that imports the LockModule with this name, for error messages. */
export function formatModuleImport(name: string): string {
  return name === DEFAULT_MODULE_NAME ? 'LockModule.forRoot()' : `LockModule.forRoot({ name: '${name}', … })`;
}
