import type { LockManager } from '../core/lock-manager.js';
import { declarationsOf } from '../invocation/lock-metadata.util.js';
import { prototypeChainOf } from '../invocation/wrap-method.util.js';
import { giveLockService } from '../invocation/lock-service-injection.util.js';

/**
 * Gives a LockService to an instance that a test creates with `new`. Otherwise calls of its `@Locked` methods fail,
 * because only Nest injects the LockService. All of them use this one, even if their option `service` names another
 * one. Returns the instance.
 *
 * ```ts
 * const orders = attachLockService(new Orders(), new NoopLockService());
 * ```
 *
 * @throws Error if the instance has no `@Locked` method.
 */
export function attachLockService<Instance extends object>(instance: Instance, locks: LockManager): Instance {
  const names = [...prototypeChainOf(instance)].flatMap(declarationsOf).map(({ service }) => service);
  if (names.length === 0)
    throw new Error(
      `${instance.constructor.name} has no @Locked method. Call attachLockService only for classes that have one.`,
    );
  for (const name of names) giveLockService(instance, name, locks);
  return instance;
}
