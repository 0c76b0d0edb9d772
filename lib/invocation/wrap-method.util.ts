import 'reflect-metadata';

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

/** Yields an object and its prototypes, nearest first, without `Object.prototype`. */
export function* prototypeChainOf(object: object | null): Iterable<object> {
  for (let at = object; at !== null && at !== Object.prototype; at = Object.getPrototypeOf(at) as object | null)
    yield at;
}
