/**
 * Calls the original method by default with the arguments and the `this` of the caller.
 *
 * @internal
 */
export type CallOriginal = (args?: readonly unknown[], self?: unknown) => unknown;

/**
 * Replaces a method of this object, and leaves its prototype alone. If the object lacks the method, nothing happens:
 * the first transaction then finds that queries do not join, or the ORM has no such feature.
 *
 * @internal
 */
export function wrapOwnMethod<Self = object>(
  target: object,
  method: string,
  wrapper: (call: CallOriginal, args: readonly unknown[], self: Self) => unknown,
): void {
  const original: unknown = Reflect.get(target, method);
  if (typeof original !== 'function') return;
  // An inherited method is looked up for each call, so that a spy that is later put on the class takes effect.
  const prototype: object | undefined = Object.hasOwn(target, method) ? undefined : Object.getPrototypeOf(target);
  const getOriginal = (): Function => (prototype === undefined ? original : Reflect.get(prototype, method));
  Object.defineProperty(target, method, {
    configurable: true,
    writable: true,
    enumerable: Object.prototype.propertyIsEnumerable.call(target, method),
    value(this: Self, ...args: unknown[]): unknown {
      return wrapper((values = args, self = this) => Reflect.apply(getOriginal(), self, values), args, this);
    },
  });
}

const wrappedPrototypes = new WeakMap<object, Set<string>>();

/**
 * Replaces a method once for all instances of a class. This is for ORMs that derive objects from a client without
 * telling it, also before the adapter exists. The wrapper must leave the objects of other clients alone.
 *
 * @internal
 */
export function wrapClassMethod<Self>(
  instance: object,
  method: string,
  wrapper: (call: CallOriginal, args: readonly unknown[], self: Self) => unknown,
): void {
  let owner: object | null = Object.getPrototypeOf(instance);
  while (owner !== null && !Object.hasOwn(owner, method)) owner = Object.getPrototypeOf(owner);
  if (owner === null || wrappedPrototypes.get(owner)?.has(method)) return;
  wrappedPrototypes.set(owner, (wrappedPrototypes.get(owner) ?? new Set<string>()).add(method));
  wrapOwnMethod(owner, method, wrapper);
}

/**
 * Reads a nested property of an ORM's object that some versions or drivers do not have.
 *
 * @internal
 */
export function readProperty(target: unknown, ...path: readonly string[]): unknown {
  return path.reduce((value, name) => Reflect.get(Object(value), name), target);
}
