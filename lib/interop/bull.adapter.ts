/*
 * The private names of `@nestjs/bull` and `@nestjs/bullmq` that this package relies on. Tested with version 12 of both.
 *
 * | Name                                                            | Used for                                      |
 * | --------------------------------------------------------------- | --------------------------------------------- |
 * | `bull:module_on_queue_event`                                    | recognizing `@OnQueueCompleted()` and others  |
 * | `bullmq:worker_events_metadata`, `bullmq:queue_events_metadata` | recognizing `@OnWorkerEvent`, `@OnQueueEvent` |
 * | `bull:module_queue_process`                                     | recognizing `@Process()`                      |
 *
 * If a name changes, a lock decorator on such a method is no longer refused.
 */
import 'reflect-metadata';

const LISTENER_METADATA = [
  'bull:module_on_queue_event',
  'bullmq:worker_events_metadata',
  'bullmq:queue_events_metadata',
];

export function isQueueListener(method: object): boolean {
  return LISTENER_METADATA.some((key) => Reflect.hasOwnMetadata(key, method));
}

/** Returns whether a processor has a second parameter. Bull then waits for that callback, and ignores the promise. */
export function isCallbackProcessor(method: Function): boolean {
  return method.length > 1 && Reflect.hasOwnMetadata('bull:module_queue_process', method);
}
