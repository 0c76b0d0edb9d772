/*
 * The names of `@nestjs/cache-manager` that this package relies on. Tested with version 3.
 *
 * | Name                         | Used for                                             |
 * | ---------------------------- | ---------------------------------------------------- |
 * | the value of `CACHE_MANAGER` | finding the caches without importing the package     |
 * | `onModuleDestroy` of a cache | keeping the stores connected until the drain is over |
 *
 * Version 2 never disconnects its stores, and version 12 does that after the drain.
 */
import type { ModulesContainer } from '@nestjs/core';
import { isObject } from '../utils/validate-options.js';

/** Returns the caches that disconnect their stores in `onModuleDestroy`. */
export function findCaches(modules: ModulesContainer): object[] {
  return [...modules.values()].flatMap(({ providers }) => {
    const cache: unknown = providers.get('CACHE_MANAGER')?.instance;
    return isObject(cache) && Object.hasOwn(cache, 'onModuleDestroy') ? [cache] : [];
  });
}
