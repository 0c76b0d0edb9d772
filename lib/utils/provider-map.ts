/** The hidden property in which an object keeps its identity. A Proxy passes it on. */
const IDENTITY = Symbol('nestjs-locked:identity');

/**
 * A WeakMap for objects that Nest may inject, in which an object and its proxies are the same key. With the option
 * `instrument`, Nest injects a Proxy of each provider, while the provider's own code may see the object itself.
 */
export class ProviderMap<Value> {
  private readonly values = new WeakMap<object, Value>();

  get(provider: object): Value | undefined {
    return this.values.get(findIdentity(provider));
  }

  has(provider: object): boolean {
    return this.values.has(findIdentity(provider));
  }

  set(provider: object, value: Value): void {
    this.values.set(ensureIdentity(provider), value);
  }
}

/** Returns whether two objects are the same, or proxies of the same object. */
export function isSameProvider(one: object, other: object): boolean {
  return one === other || ensureIdentity(one) === findIdentity(other);
}

function findIdentity(provider: object): object {
  return Object.getOwnPropertyDescriptor(provider, IDENTITY)?.value ?? provider;
}

/** A frozen object cannot get the property, so it remains its own identity. */
function ensureIdentity(provider: object): object {
  if (!Object.hasOwn(provider, IDENTITY)) Reflect.defineProperty(provider, IDENTITY, { value: {}, configurable: true });
  return findIdentity(provider);
}
