/*
 * The private names of `@nestjs/event-emitter` that this package relies on. Tested with version 12.
 *
 * | Name                      | Used for                         |
 * | ------------------------- | -------------------------------- |
 * | `EVENT_LISTENER_METADATA` | recognizing an `@OnEvent` method |
 *
 * If this name changes, a listener that locks the key of its emitter fails with LockReentrancyError instead of waiting.
 */
import 'reflect-metadata';

export function isEventListener(method: object): boolean {
  return Reflect.hasOwnMetadata('EVENT_LISTENER_METADATA', method);
}
