import 'reflect-metadata';
import type { LockConfigError } from '../errors/lock-config.error.js';
import type { LockedOptions, LockSignal, OnBusy } from './locked-options.interface.js';

const LOCKED = 'nestjs-locked:locked';
const DECLARATIONS = Symbol.for('nestjs-locked:declarations');

/** One `@Locked` of a method, as `getLockedMetadata` returns it. */
export interface LockedMetadata {
  /** The key as it was passed to `@Locked`: a string, a list of strings, or a function of the method's arguments. */
  readonly key: unknown;
  /** The options as they were passed to `@Locked`, without defaults. */
  readonly options: LockedOptions<OnBusy, LockSignal>;
  /** Name of the LockModule whose locks the method uses, `'default'` unless the options name another one. */
  readonly service: string;
}

/**
 * Returns every `@Locked` of a method, the lowest first, or an empty list if it has none. For tools that explore an
 * application: `getLockedMetadata(Orders.prototype.ship)`.
 */
export function getLockedMetadata(method: object): readonly LockedMetadata[] {
  return (Reflect.getOwnMetadata(LOCKED, method) as LockedMetadata[] | undefined) ?? [];
}

/** One lock decorator of a class, such as `@Locked`, as the start-up check and `attachLockService` need it. */
export interface LockedDeclaration {
  readonly name: string | symbol;
  /** Class and method, such as `'Orders.ship'`. */
  readonly operation: string;
  /** The method with the lock. A decorator above that of the lock may have wrapped it. */
  readonly method: object;
  /** The method without the lock. */
  readonly below?: unknown;
  /** Name of the LockModule whose locks the method uses. */
  readonly service: string;
  /** Whether its calls run in a transaction. */
  readonly transaction?: boolean;
  /** Whether it is a job that has the name of its class and method, because it has no `key`. */
  readonly isNamedByClass?: boolean;
  /** Whether it is `@OnOneInstance`, which reads the ticks from the jobs of `@nestjs/schedule`. */
  readonly needsTicks?: boolean;
  /** The mistake in its key or its options, if there is one. */
  readonly problem: LockConfigError | undefined;
}

/** Notes a lock decorator at its class. With `metadata`, `getLockedMetadata` finds it at its method, too. */
export function declareLocked(prototype: object, declaration: LockedDeclaration, metadata?: LockedMetadata): void {
  const { method } = declaration;
  if (metadata !== undefined) Reflect.defineMetadata(LOCKED, [...getLockedMetadata(method), metadata], method);
  Reflect.defineMetadata(DECLARATIONS, [...declarationsOf(prototype), declaration], prototype);
}

/** Returns every lock decorator of the class itself, without those of its base classes. */
export function declarationsOf(prototype: object): readonly LockedDeclaration[] {
  return (Reflect.getOwnMetadata(DECLARATIONS, prototype) as LockedDeclaration[] | undefined) ?? [];
}
