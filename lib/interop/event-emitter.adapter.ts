/*
 * The private names of `@nestjs/event-emitter` that this package relies on. Tested with version 12.
 *
 * | Name                      | Used for                         |
 * | ------------------------- | -------------------------------- |
 * | `EVENT_LISTENER_METADATA` | recognizing an `@OnEvent` method |
 *
 * If this name changes, a listener of `emitAsync` that locks the key of its emitter fails with LockReentrancyError
 * instead of waiting.
 */
import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';
import { findInstancesWithMethods } from './providers.util.js';

/** Returns the instances that are provided as EventEmitter2, except for mocks. */
export function findEventEmitters(modules: ModulesContainer): object[] {
  return findInstancesWithMethods(modules, 'emit', 'emitAsync', 'onAny', 'listenTo');
}

export function isEventListener(method: object): boolean {
  return Reflect.hasOwnMetadata('EVENT_LISTENER_METADATA', method);
}
