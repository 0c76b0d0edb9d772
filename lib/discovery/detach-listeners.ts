import 'reflect-metadata';
import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../core/lock-context.js';
import { isLockError } from '../errors/lock.error.js';
import { type Method, wrapMethod } from '../invocation/wrap-method.util.js';
import { type ClassMethod, findClassMethods, findProvidersWithMethods } from './providers.util.js';

const GATEWAY_HOOKS = ['afterInit', 'handleConnection', 'handleDisconnect'];
/**
 * The metadata keys of `@OnWorkerEvent` and `@OnQueueEvent` in `@nestjs/bullmq`, and of listeners in `@nestjs/bull`.
 */
const QUEUE_LISTENER_METADATA = [
  'bullmq:worker_events_metadata',
  'bullmq:queue_events_metadata',
  'bull:module_on_queue_event',
];

/**
 * Wraps the methods that Nest and other libraries call without awaiting them: CQRS event handlers, gateway hooks and
 * queue listeners. A wrapped method runs outside the lock context of the code that triggered it. So the method waits
 * for a lock like any other caller, even if the triggering code holds the lock. A lock error is logged, and does not
 * crash the process.
 *
 * Call this function before Nest reads the methods from their classes.
 */
export function detachListeners(modules: ModulesContainer): void {
  // The EventBus of `@nestjs/cqrs` starts event handlers and the commands of sagas. The EventBus already logs their
  // errors, so its methods do not need `catchLockErrors`.
  for (const { metatype } of findProvidersWithMethods(modules, 'publish', 'publishAll', 'registerSagas')) {
    // A test may have replaced the EventBus with a value or a factory.
    const prototype = metatype?.prototype as object | undefined;
    if (prototype === undefined) continue;
    for (const name of ['publish', 'publishAll']) wrapMethod(prototype, name, 'detach', detachFromLockContext);
  }
  for (const listener of findClassMethods(modules))
    if (isListener(listener))
      wrapMethod(listener.prototype, listener.name, 'detach', (method) =>
        catchLockErrors(detachFromLockContext(method)),
      );
}

function isListener({ type, name, method }: ClassMethod): boolean {
  if (QUEUE_LISTENER_METADATA.some((key) => Reflect.hasOwnMetadata(key, method))) return true;
  return GATEWAY_HOOKS.includes(name) && Reflect.hasMetadata('websockets:is_gateway', type);
}

function detachFromLockContext(method: Method): Method {
  return function (...args) {
    return runOutsideOfLocks(() => method.apply(this, args));
  };
}

/** Wraps a method so that lock errors are logged. Other errors remain unhandled rejections, as without a lock. */
function catchLockErrors(method: Method): Method {
  return function (...args) {
    const result = method.apply(this, args);
    if (!(result instanceof Promise)) return result;
    return result.catch((error: unknown) => {
      if (!isLockError(error)) throw error;
      new Logger((this as object).constructor.name).error(error);
    });
  };
}
