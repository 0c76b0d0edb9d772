import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../core/handles/lock-context.js';
import { getTransactionContexts, runAsListener } from '../core/handles/transaction-context.js';
import { findEventBusSubjects } from '../interop/cqrs.adapter.js';
import { findEventEmitters } from '../interop/event-emitter.adapter.js';
import { type Method, wrapMethod } from '../interop/wrap-method.util.js';

/**
 * Makes the event handlers and sagas of CQRS run outside the locks and the transaction of the publishing code, which
 * does not await them. They wait for a lock like any other caller. The publisher stays part of the publishing code.
 */
export function detachEventHandlers(modules: ModulesContainer): void {
  for (const subject of findEventBusSubjects(modules)) wrapMethod(subject, 'next', 'detach', detachFromLockContext);
}

/**
 * Makes the listeners that `EventEmitter2.emit()` starts run outside the transaction of the emitting code, which does
 * not await them, and outside its locks. The listeners of `emitAsync()` stay in the transaction.
 */
export function detachEmittedListeners(modules: ModulesContainer): void {
  for (const emitter of findEventEmitters(modules)) wrapMethod(emitter, 'emit', 'detach', detachFromTransaction);
}

function detachFromTransaction(method: Method): Method {
  const detached = detachFromLockContext(method);
  return function (...args) {
    const isInTransaction = getTransactionContexts().some(({ kind }) => kind === 'member');
    return (isInTransaction ? detached : method).apply(this, args);
  };
}

function detachFromLockContext(method: Method): Method {
  return function (...args) {
    return runAsListener(() => runOutsideOfLocks(() => method.apply(this, args)));
  };
}
