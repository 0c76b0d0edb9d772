import 'reflect-metadata';
import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../core/lock-context.js';
import { isLockError } from '../errors/lock.error.js';
import { type Method, wrapMethod } from '../invocation/wrap-method.util.js';
import { type ClassMethod, findProvided, methodsIn } from './lock.explorer.js';

const GATEWAY_HOOKS = ['afterInit', 'handleConnection', 'handleDisconnect'];
/** The metadata of `@OnWorkerEvent` and `@OnQueueEvent` of `@nestjs/bullmq`, and of the listeners of `@nestjs/bull`. */
const QUEUE_EVENTS = ['bullmq:worker_events_metadata', 'bullmq:queue_events_metadata', 'bull:module_on_queue_event'];

/**
 * Nest and other libraries call some methods without awaiting them. Such a call waits for its lock like any other caller,
 * also if the code that caused the call holds the lock. If the call does not get the lock, the process logs the error, and
 * goes on.
 *
 * Call this before Nest reads the methods.
 */
export function separateUnawaitedCalls(modules: ModulesContainer): void {
  // The handlers of CQRS events, and the commands of sagas. The EventBus logs their errors.
  for (const { metatype } of findProvided(modules, 'publish', 'publishAll', 'registerSagas')) {
    // A test may have put a value or a factory in its place.
    const prototype = metatype?.prototype as object | undefined;
    if (prototype === undefined) continue;
    for (const name of ['publish', 'publishAll']) wrapMethod(prototype, name, 'separate', separated);
  }
  for (const listener of methodsIn(modules))
    if (isListener(listener))
      wrapMethod(listener.prototype, listener.name, 'separate', (method) => logged(separated(method)));
}

function isListener({ type, name, method }: ClassMethod): boolean {
  if (QUEUE_EVENTS.some((key) => Reflect.hasOwnMetadata(key, method))) return true;
  return GATEWAY_HOOKS.includes(name) && Reflect.hasMetadata('websockets:is_gateway', type);
}

function separated(method: Method): Method {
  return function (...args) {
    return runOutsideOfLocks(() => method.apply(this, args));
  };
}

/** Logs lock errors. All others end the process, as they do without a lock. */
function logged(method: Method): Method {
  return function (...args) {
    const result = method.apply(this, args);
    if (!(result instanceof Promise)) return result;
    return result.catch((error: unknown) => {
      if (!isLockError(error)) throw error;
      new Logger((this as object).constructor.name).error(error);
    });
  };
}
