import 'reflect-metadata';

export type Method = (this: unknown, ...args: unknown[]) => unknown;

/** Returns a wrapper that calls `method`. `original` has the metadata, which `method` lacks if it only delegates. */
export type Wrap = (method: Method, original: Method) => Method;

/**
 * The original method of each wrapper, and the purposes for which it has been wrapped. Several applications in one
 * process may share a class, and must not wrap its methods twice.
 */
const wrappedMethods = new WeakMap<object, { readonly original: Method; readonly purposes: readonly string[] }>();

/**
 * Defines a wrapper of a method on `target`, at most once per purpose. If `target` inherits the method, its prototype
 * stays unchanged. Call this function before Nest reads the method.
 */
export function wrapMethod(target: object, name: string, purpose: string, wrap: Wrap): void {
  const method = findMethod(target, name);
  if (method === undefined) return;
  const isOwn = Object.hasOwn(target, name);
  const purposes = (isOwn ? wrappedMethods.get(method)?.purposes : undefined) ?? [];
  if (purposes.includes(purpose)) return;
  const wrapper = wrap(isOwn ? method : delegateToPrototype(target, name), method);
  copyMethodMetadata(wrapper, method);
  wrappedMethods.set(wrapper, { original: unwrapMethod(method), purposes: [...purposes, purpose] });
  Object.defineProperty(target, name, { value: wrapper, writable: true, configurable: true });
}

/** Returns an own or inherited method itself. Reading it from an instrumented provider would return a bound copy. */
export function findMethod(target: object, name: string | symbol): Method | undefined {
  const owner = walkPrototypeChain(target).find((object) => Object.hasOwn(object, name)) ?? target;
  const value: unknown = Object.getOwnPropertyDescriptor(owner, name)?.value ?? Reflect.get(target, name);
  return typeof value === 'function' ? (value as Method) : undefined;
}

/** Returns a method without the wrappers of `wrapMethod`. */
export function unwrapMethod(method: Method): Method {
  return wrappedMethods.get(method)?.original ?? method;
}

/**
 * Returns a function that looks up the inherited method for each call, so that a spy or an instrumentation that is
 * later put on the class still takes effect. It skips the wrappers of the class, because `target` has its own.
 */
function delegateToPrototype(target: object, name: string): Method {
  return function (...args) {
    return unwrapMethod(Reflect.get(Object.getPrototypeOf(target) as object, name) as Method).apply(this, args);
  };
}

/**
 * Copies the metadata and the own properties of a method, including its name and length, to its wrapper. Nest reads
 * guards, routes and schedules from the function that it finds on the class, which is now the wrapper. Other decorators
 * may also have stored properties on the method. The metadata that the wrapper already has is kept.
 */
export function copyMethodMetadata(wrapper: object, method: (...args: never[]) => unknown): void {
  // A route of an oRPC router inherits its guards from another function.
  for (const key of Reflect.getMetadataKeys(method)) {
    if (!Reflect.hasOwnMetadata(key, wrapper)) Reflect.defineMetadata(key, Reflect.getMetadata(key, method), wrapper);
  }
  const { prototype: _, ...properties } = Object.getOwnPropertyDescriptors(method);
  Object.defineProperties(wrapper, properties);
  // Other decorators, such as `@CreateRequestContext()` of MikroORM 7, accept only async functions. A second
  // `@Locked` must see an async generator function, or it would return a promise of the generator.
  if (['AsyncFunction', 'AsyncGeneratorFunction'].includes(method.constructor.name))
    Object.setPrototypeOf(wrapper, Object.getPrototypeOf(method));
}

/** Returns an object and its prototypes, nearest first, without `Object.prototype`. */
export function walkPrototypeChain(object: object | null): object[] {
  const chain: object[] = [];
  for (
    let current = object;
    current !== null && current !== Object.prototype;
    current = Object.getPrototypeOf(current) as object | null
  )
    chain.push(current);
  return chain;
}
