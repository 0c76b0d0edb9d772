import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';
import type { LockConfigError } from '../errors/lock-config.error.js';
import type { LockedOptions, LockSignal, OnBusy } from './locked-options.interface.js';

const LOCKED_METADATA = 'nestjs-locked:locked';
const DECLARATIONS_METADATA = Symbol.for('nestjs-locked:declarations');

/** Describes one `@Locked` decorator of a method. See `getLockedMetadata`. */
export interface LockedMetadata {
  /** The key as it was passed to `@Locked`: a string, a list of strings, or a function of the method's arguments. */
  readonly key: unknown;
  /** The options as they were passed to `@Locked`, without defaults. */
  readonly options: LockedOptions<OnBusy, LockSignal>;
  /** The name of the LockModule whose locks the method uses. It is `'default'` unless the `service` option is set. */
  readonly service: string;
}

/**
 * Returns the `@Locked` decorators of a method from bottom to top, or an empty list if it has none. This function is
 * meant for tools that inspect an application: `getLockedMetadata(Orders.prototype.ship)`.
 */
export function getLockedMetadata(method: object): readonly LockedMetadata[] {
  return (Reflect.getOwnMetadata(LOCKED_METADATA, method) as LockedMetadata[] | undefined) ?? [];
}

/**
 * Records one use of a lock decorator, such as `@Locked`, for LockExplorer and for `attachLockService`.
 *
 * @internal
 */
export interface LockDeclaration {
  /** Whether the declaration belongs to a job, a leader or a LockInterceptor. It is undefined for `@Locked`. */
  readonly kind?: 'job' | 'leader' | 'interceptor';
  /** The name of the decorated method. For a leader, it is `'onLeadershipAcquired'`. */
  readonly name: string | symbol;
  /** The names of the class and the method, such as `'Orders.ship'`. */
  readonly operation: string;
  /** The wrapper that acquires the lock. A decorator above the lock decorator may have wrapped it again. */
  readonly method: object;
  /** The method as it was before the lock decorator wrapped it. */
  readonly originalMethod?: unknown;
  /** The name of the LockModule whose locks the method uses. */
  readonly service: string;
  /** Whether the decorator has the option `transaction: true`. */
  readonly transaction?: boolean;
  /** The keys of a `@Locked` that does not compute them for each call. */
  readonly fixedKeys?: readonly string[];
  /** Whether a `@Locked` has the option `reentrant: true`. */
  readonly isReentrant?: boolean;
  /** Returns the key of a job or a leader for an instance. It throws LockConfigError if the key is invalid. */
  readonly getKey?: (instance: object) => string;
  /** Returns whether the method is a job without a key. In that case, the job is named after its class and method. */
  readonly isNamedByClass?: () => boolean;
  /** Whether the decorator is `@OnOneInstance`, which reads each job's scheduled run times from `@nestjs/schedule`. */
  readonly isOnOneInstance?: boolean;
  /** The error for an invalid key or option, or undefined if all are valid. */
  readonly configError: LockConfigError | undefined;
  /** Called when Nest injects the properties of an instance, and so before any lifecycle hook. It must not throw. */
  readonly prepare?: (instance: object, modules: ModulesContainer) => void;
  /** Starts the job or the leader election for an instance. Further calls for the same instance do nothing. */
  readonly start?: (instance: object, modules: ModulesContainer) => void;
}

/**
 * Records a lock decorator in the metadata of its class.
 *
 * @param metadata If given, it is stored on the method, where `getLockedMetadata` finds it. The declaration of
 * such a method or of a job is stored on the method too, so that LockExplorer finds it if a mixin copies the method to
 * another class.
 * @internal
 */
export function addLockDeclaration(prototype: object, declaration: LockDeclaration, metadata?: LockedMetadata): void {
  const { method } = declaration;
  Reflect.defineMetadata(DECLARATIONS_METADATA, [...getLockDeclarations(prototype), declaration], prototype);
  if (metadata !== undefined) Reflect.defineMetadata(LOCKED_METADATA, [...getLockedMetadata(method), metadata], method);
  else if (declaration.kind !== 'job') return;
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
