import { LockConfigError } from '../../../errors/lock-config.error.js';
import { normalizeComputedKeys } from '../../../invocation/resolve-invocation.js';
import { ProviderMap } from '../../../utils/provider-map.js';
import { createInvalidOptionError } from '../../../utils/validate-options.js';

/**
 * A key, or a function that returns the key of a provider instance. Use a function if a class is provided several
 * times, for example once for each target: `(self: Sync) => 'sync:' + self.target`. The function is called once for
 * each instance, after the `onModuleInit` hooks, and must return the same key in all replicas.
 */
export type ProviderKey<Provider> = string | ((provider: Provider) => string);

/**
 * Returns a function that returns the key of a provider instance. A key function is called once for each instance, so
 * that the key that was validated at startup is the key that is used.
 *
 * The returned function throws LockConfigError if the key function throws, or if its result is invalid.
 *
 * @internal
 */
export function createKeyResolver(key: ProviderKey<never>): (instance: object) => string {
  if (typeof key !== 'function') return () => key;
  const keys = new ProviderMap<string>();
  return (instance) => {
    const resolved = keys.get(instance) ?? callKeyFunction(key, instance);
    keys.set(instance, resolved);
    return resolved;
  };
}

function callKeyFunction(getKey: Function, instance: object): string {
  let key: unknown;
  try {
    key = getKey(instance);
  } catch (cause) {
    throw new LockConfigError(`the key function has failed (${String(cause)})`, undefined, { cause });
  }
  if (typeof key !== 'string') throw createInvalidOptionError('the result of the key function', key, 'a string');
  normalizeComputedKeys(key, []);
  return key;
}
