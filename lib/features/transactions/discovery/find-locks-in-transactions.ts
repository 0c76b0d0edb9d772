import type { ModulesContainer } from '@nestjs/core';
import { getInstanceWrappers } from '../../../interop/providers.util.js';
import { type Method, unwrapMethod, walkPrototypeChain } from '../../../interop/wrap-method.util.js';
import { getLockDeclarations, type LockDeclaration } from '../../../invocation/lock-declaration.util.js';
import { hasTransactionHost, mayBeClsTransaction } from '../interop/nestjs-cls.adapter.js';
import { hasTransactionalDataSource, mayBeTypeOrmTransaction } from '../interop/typeorm-transactional.adapter.js';

/** A lock decorator whose method another decorator has wrapped from above. */
interface WrappedLock {
  readonly declaration: LockDeclaration;
  readonly wrapper: unknown;
  /** The functions that this lock decorator, and the lock decorators below it, have wrapped. */
  readonly innerWrappers: readonly unknown[];
}

/**
 * Returns the lock decorators that may have the transaction decorator of `typeorm-transactional` or
 * `@nestjs-cls/transactional` above them. Call it after Nest has created the providers.
 *
 * @internal
 */
export function findLocksInTransactions(modules: ModulesContainer): readonly LockDeclaration[] {
  const usesCls = hasTransactionHost(modules);
  const usesTypeOrm = hasTransactionalDataSource(modules);
  if (!usesCls && !usesTypeOrm) return [];
  return [...getPrototypes(modules)]
    .flatMap(findWrappedLocks)
    .filter(
      ({ wrapper, innerWrappers }) =>
        (usesCls && mayBeClsTransaction(wrapper, innerWrappers)) || (usesTypeOrm && mayBeTypeOrmTransaction(wrapper)),
    )
    .map(({ declaration }) => declaration);
}

/**
 * Returns the warning for a result of `findLocksInTransactions`.
 *
 * @internal
 */
export function describeLockInTransaction({ operation }: LockDeclaration): string {
  return (
    `${operation}: a decorator above the lock decorator may open a transaction. If it does, the lock is released ` +
    'before the commit, and updates can be lost. Put the lock decorator above it.'
  );
}

/** Returns the prototypes of all classes that Nest creates, and those of their base classes. */
function getPrototypes(modules: ModulesContainer): Set<object> {
  return new Set(
    getInstanceWrappers(modules).flatMap(({ wrapper }) => walkPrototypeChain(wrapper.metatype?.prototype ?? null)),
  );
}

function findWrappedLocks(prototype: object): WrappedLock[] {
  // A class decorator wraps no method.
  const declarations = getLockDeclarations(prototype).filter(({ method }) => method !== undefined);
  return declarations.flatMap((declaration) => {
    const method: unknown = Object.getOwnPropertyDescriptor(prototype, declaration.name)?.value;
    if (typeof method !== 'function') return [];
    // The lock decorators of a method are recorded from bottom to top. So the function above a lock decorator is the
    // one that the next lock decorator has wrapped, or the method of the class.
    const stack = declarations.filter(({ name }) => name === declaration.name);
    const layers = [...stack.map(({ originalMethod }) => originalMethod), unwrapMethod(method as Method)];
    const above = stack.indexOf(declaration) + 1;
    const wrapper = layers[above];
    // The decorator of a job does not record what it has wrapped.
    if (wrapper === undefined || wrapper === declaration.method) return [];
    return { declaration, wrapper, innerWrappers: layers.slice(0, above) };
  });
}
