/*
 * Adapts to `@nestjs-cls/transactional`. Tested with version 3.3, and with `nestjs-cls` 6.3.
 *
 * | Name or behavior                        | Used for                             |
 * | --------------------------------------- | ------------------------------------ |
 * | `TransactionHost.withoutTransaction`    | the mark of the package              |
 * | `@Transactional()` wraps with a `Proxy` | recognizing the wrapper of a method  |
 */
import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { findProvidersWithMethods } from '../../../interop/providers.util.js';

/** Returns whether the application has the TransactionHost of this package. */
export function hasTransactionHost(modules: ModulesContainer): boolean {
  return findProvidersWithMethods(modules, 'withoutTransaction').length > 0;
}

/**
 * Returns whether the wrapper of a method may be that of `@Transactional()`. `@UseCls()` also wraps with a Proxy, and
 * belongs above the transaction. So if one of the inner wrappers is a Proxy too, that one is the transaction.
 */
export function mayBeClsTransaction(wrapper: unknown, innerWrappers: readonly unknown[]): boolean {
  return types.isProxy(wrapper) && !innerWrappers.some((inner) => types.isProxy(inner));
}
