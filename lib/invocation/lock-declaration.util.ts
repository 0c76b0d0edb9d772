import 'reflect-metadata';
import type { LockConfigError } from '../errors/lock-config.error.js';
import { findMethod, walkPrototypeChain } from '../interop/wrap-method.util.js';

const DECLARATIONS_METADATA = Symbol.for('nestjs-locked:declarations');

/**
 * Records one use of a lock decorator, such as `@Locked`, for LockExplorer and for `attachLockService`.
 *
 * @internal
 */
export interface LockDeclaration {
  /** The name of the decorated method, or of the method that a class decorator calls. */
  readonly name: string | symbol;
  /** The names of the class and the method, such as `'Orders.ship'`. */
  readonly operation: string;
  /** The function that the decorator has left in the class, which others may wrap again. A class decorator has none. */
  readonly method?: object;
  /** Whether each call of `method` acquires the lock. Otherwise, the package calls the method, or its override. */
  readonly locksMethod: boolean;
  /** Whether the method is that of a LockInterceptor. */
  readonly isInterceptor?: boolean;
  /** Whether a LockInterceptor has the option `when`. */
  readonly isConditional?: boolean;
  /** The method as it was before the lock decorator wrapped it. */
  readonly originalMethod?: unknown;
  /** The name of the LockModule whose locks the method uses. */
  readonly service: string;
  /** The keys of a `@Locked` that does not compute them for each call. */
  readonly fixedKeys?: readonly string[];
  /** Whether a `@Locked` has the option `reentrant: true`. */
  readonly isReentrant?: boolean;
  /** The error for an invalid key or option, or undefined if all are valid. */
  readonly configError: LockConfigError | undefined;
  /** What to do if a factory creates the instance, if that differs from the advice for `@Locked`. */
  readonly factoryAdvice?: string;
  /** Makes the checks of a feature. A function that several declarations share is called once. */
  readonly validate?: (usages: readonly DecoratorUsage[]) => StartupProblems;
}

/**
 * One lock decorator of a provider or controller. A method with two lock decorators has two usages.
 *
 * @internal
 */
export interface DecoratorUsage<Declaration = LockDeclaration> {
  readonly declaration: Declaration;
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

/**
 * The messages of a validation. An error fails the startup, and a warning is logged.
 *
 * @internal
 */
export interface StartupProblems {
  readonly errors: readonly string[];
  readonly warnings: readonly string[];
}

/**
 * Records a lock decorator in the metadata of its class. It is stored on its method too, so that LockExplorer finds it
 * if a mixin copies the method to another class.
 *
 * @internal
 */
export function addLockDeclaration(prototype: object, declaration: LockDeclaration): void {
  const { method } = declaration;
  Reflect.defineMetadata(DECLARATIONS_METADATA, [...getLockDeclarations(prototype), declaration], prototype);
  if (method === undefined) return;
  Reflect.defineMetadata(DECLARATIONS_METADATA, [...getLockDeclarations(method), declaration], method);
}

/**
 * Returns the lock decorators of a prototype, excluding those of its base classes, or the `@Locked` decorators of a
 * method.
 *
 * @internal
 */
export function getLockDeclarations(target: object): readonly LockDeclaration[] {
  return (Reflect.getOwnMetadata(DECLARATIONS_METADATA, target) as LockDeclaration[] | undefined) ?? [];
}

/**
 * Returns the decorators that lock each call of a method, as far as they have been applied. It asks the class as well
 * as the method, because the decorator of another package may have dropped the metadata of the method.
 *
 * @internal
 */
export function getMethodLocks(target: object, name: string | symbol): LockDeclaration[] {
  const owner = walkPrototypeChain(target).find((object) => Object.hasOwn(object, name)) ?? target;
  const declarations = [owner, findMethod(target, name) ?? {}].flatMap(getLockDeclarations);
  return declarations.filter((each) => each.name === name && each.locksMethod);
}
