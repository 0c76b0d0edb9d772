import 'reflect-metadata';
import type { LockConfigError } from '../../core/errors.js';
import type { LockedOptions, LockSignal } from './keys-and-options.js';
import type { OnBusy } from './on-busy.js';

const LOCKED = 'nestjs-locked:locked';
const DECLARATIONS = Symbol.for('nestjs-locked:declarations');

/** One `@Locked` of a method, as `lockedMetadata` returns it. */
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
 * application: `lockedMetadata(Orders.prototype.ship)`.
 */
export function lockedMetadata(method: object): readonly LockedMetadata[] {
  return (Reflect.getOwnMetadata(LOCKED, method) as LockedMetadata[] | undefined) ?? [];
}

export type Method = (this: unknown, ...args: unknown[]) => unknown;

/**
 * Copies the metadata and the own properties of a method to its wrapper, with its name and length. Nest reads guards,
 * routes and schedules from the function that it finds on the class, and other decorators may read their own
 * properties.
 */
export function imitate(wrapper: object, method: (...args: never[]) => unknown): void {
  for (const key of Reflect.getOwnMetadataKeys(method)) {
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), wrapper);
  }
  const { prototype: _, ...properties } = Object.getOwnPropertyDescriptors(method);
  Object.defineProperties(wrapper, properties);
}

/** What each method was wrapped for, because several applications of a process may have the same classes. */
const purposes = new WeakMap<object, readonly string[]>();

/** Replaces a method of a prototype, once for each purpose. Call it before Nest reads the method. */
export function wrapMethod(prototype: object, name: string, purpose: string, wrap: (method: Method) => Method): void {
  const method: unknown = Object.getOwnPropertyDescriptor(prototype, name)?.value;
  if (typeof method !== 'function') return;
  const earlier = purposes.get(method) ?? [];
  if (earlier.includes(purpose)) return;
  const wrapper = wrap(method as Method);
  imitate(wrapper, method as Method);
  purposes.set(wrapper, [...earlier, purpose]);
  Object.defineProperty(prototype, name, { value: wrapper });
}

/** One lock decorator of a class, such as `@Locked`, as the start-up check and `giveLocks` need it. */
export interface LockedDeclaration {
  readonly name: string | symbol;
  /** Class and method, such as `'Orders.ship'`. */
  readonly site: string;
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

/** Notes a lock decorator at its class. With `metadata`, `lockedMetadata` finds it at its method, too. */
export function declareLocked(prototype: object, declaration: LockedDeclaration, metadata?: LockedMetadata): void {
  const { method } = declaration;
  if (metadata !== undefined) Reflect.defineMetadata(LOCKED, [...lockedMetadata(method), metadata], method);
  Reflect.defineMetadata(DECLARATIONS, [...declarationsOf(prototype), declaration], prototype);
}

/** Returns every lock decorator of the class itself, without those of its base classes. */
export function declarationsOf(prototype: object): readonly LockedDeclaration[] {
  return (Reflect.getOwnMetadata(DECLARATIONS, prototype) as LockedDeclaration[] | undefined) ?? [];
}

/** Yields an object and its prototypes, nearest first, without `Object.prototype`. */
export function* prototypeChainOf(object: object | null): Iterable<object> {
  for (let at = object; at !== null && at !== Object.prototype; at = Object.getPrototypeOf(at) as object | null)
    yield at;
}
