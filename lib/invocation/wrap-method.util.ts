import 'reflect-metadata';

export type Method = (this: unknown, ...args: unknown[]) => unknown;

/**
 * The purposes for which each method has been wrapped. Several applications in one process may share a class, and must
 * not wrap its methods twice.
 */
const purposesByWrapper = new WeakMap<object, readonly string[]>();

/** Replaces a method of a prototype with a wrapper, at most once per purpose. Call it before Nest reads the method. */
export function wrapMethod(prototype: object, name: string, purpose: string, wrap: (method: Method) => Method): void {
  const method: unknown = Object.getOwnPropertyDescriptor(prototype, name)?.value;
  if (typeof method !== 'function') return;
  const purposes = purposesByWrapper.get(method) ?? [];
  if (purposes.includes(purpose)) return;
  const wrapper = wrap(method as Method);
  copyMethodMetadata(wrapper, method as Method);
  purposesByWrapper.set(wrapper, [...purposes, purpose]);
  Object.defineProperty(prototype, name, { value: wrapper });
}

/**
 * Copies the metadata and the own properties of a method, including its name and length, to its wrapper. Nest reads
 * guards, routes and schedules from the function that it finds on the class, which is now the wrapper. Other decorators
 * may also have stored properties on the method.
 */
export function copyMethodMetadata(wrapper: object, method: (...args: never[]) => unknown): void {
  for (const key of Reflect.getOwnMetadataKeys(method)) {
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), wrapper);
  }
  const { prototype: _, ...properties } = Object.getOwnPropertyDescriptors(method);
  Object.defineProperties(wrapper, properties);
}

/** Yields an object and its prototypes, nearest first, without `Object.prototype`. */
export function* walkPrototypeChain(object: object | null): Iterable<object> {
  for (
    let current = object;
    current !== null && current !== Object.prototype;
    current = Object.getPrototypeOf(current) as object | null
  )
    yield current;
}
