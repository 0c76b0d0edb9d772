import type { LockManager } from '../core/lock-manager.js';
import { walkPrototypeChain } from '../interop/wrap-method.util.js';
import { setLockService } from '../invocation/inject-lock-service.util.js';
import { getLockDeclarations } from '../invocation/lock-declaration.util.js';

/**
 * Attaches a LockService to an instance that a test creates with `new`, and returns the instance. Without this call,
 * the `@Locked` methods of that instance fail, because Nest has not injected a LockService. All `@Locked` methods of
 * the instance use the given service, regardless of their `service` option.
 *
 * ```ts
 * const orders = attachLockService(new Orders(), new NoopLockService());
 * ```
 *
 * @throws Error if the instance has no `@Locked` method.
 */
export function attachLockService<Instance extends object>(instance: Instance, locks: LockManager): Instance {
  const serviceNames = walkPrototypeChain(instance)
    .flatMap(getLockDeclarations)
    .map(({ service }) => service);
  if (serviceNames.length === 0)
    throw new Error(
      `${instance.constructor.name} has no @Locked method. Call attachLockService only for classes that have one.`,
    );
  for (const name of serviceNames) setLockService(instance, name, locks);
  return instance;
}
