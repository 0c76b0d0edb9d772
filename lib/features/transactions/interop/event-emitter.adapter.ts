/*
 * The names of `@nestjs/event-emitter` that transactions rely on. Tested with version 12.
 *
 * | Name                                  | Used for                                              |
 * | ------------------------------------- | ----------------------------------------------------- |
 * | `emitAsync`, `onAny` of EventEmitter2 | recognizing the emitter without importing the package |
 */
import type { ModulesContainer } from '@nestjs/core';
import { findProvidersWithMethods } from '../../../interop/providers.util.js';

/** Returns the instances of EventEmitter2 that are providers. Call it after Nest has created the providers. */
export function findEventEmitters(modules: ModulesContainer): object[] {
  return findProvidersWithMethods(modules, 'emit', 'emitAsync', 'onAny').flatMap(({ instance }) =>
    typeof instance === 'object' && instance !== null ? instance : [],
  );
}
