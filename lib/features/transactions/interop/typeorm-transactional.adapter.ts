/*
 * Adapts to `typeorm-transactional`. Tested with version 0.5.
 *
 * | Private name                   | Used for                                                                  |
 * | ------------------------------ | ------------------------------------------------------------------------- |
 * | `'@transactional/data-source'` | the mark of the package: `addTransactionalDataSource` sets this property  |
 */
import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { getInstanceWrappers } from '../../../interop/providers.util.js';

const DATA_SOURCE_NAME_PROPERTY = '@transactional/data-source';

/** Returns whether a provider is a DataSource of this package. Call it after Nest has created the providers. */
export function hasTransactionalDataSource(modules: ModulesContainer): boolean {
  return getInstanceWrappers(modules).some(({ wrapper }) => isTransactionalDataSource(wrapper.instance));
}

/**
 * Returns whether the wrapper of a method may be that of `@Transactional()`. That wrapper is an ordinary function
 * without a mark, so it cannot be told from the wrapper of another decorator.
 */
export function mayBeTypeOrmTransaction(wrapper: unknown): boolean {
  return !types.isProxy(wrapper);
}

function isTransactionalDataSource(instance: unknown): boolean {
  try {
    return Object.hasOwn(Object(instance), DATA_SOURCE_NAME_PROPERTY);
  } catch {
    // The provider is a Proxy whose traps work only inside a request.
    return false;
  }
}
