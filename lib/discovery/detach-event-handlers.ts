import type { ModulesContainer } from '@nestjs/core';
import { runAsListener } from '../core/handles/lock-context.js';
import { findEventBusSubjects } from '../interop/cqrs.adapter.js';
import { findEventEmitters } from '../interop/event-emitter.adapter.js';
import { type Wrap, wrapMethod } from '../interop/wrap-method.util.js';
import { getLockModules, type ImportedLockModule } from './get-lock-modules.util.js';

/**
 * Makes the listeners of `EventEmitter2.emit`, and the event handlers and sagas of CQRS, run outside the locks of the
 * emitting code, which does not await them. The listeners of `emitAsync` and the publisher of CQRS stay nested.
 */
export function detachEventHandlers(modules: ModulesContainer): void {
  const lockModules = getLockModules(modules);
  const isInTransaction = (): boolean => lockModules.some(reportsTransaction);
  const detach: Wrap = (emit) =>
    function (...args) {
      return runAsListener(isInTransaction, () => emit.apply(this, args));
    };
  for (const subject of findEventBusSubjects(modules)) wrapMethod(subject, 'next', 'detach', detach);
  for (const emitter of findEventEmitters(modules)) wrapMethod(emitter, 'emit', 'detach', detach);
}

function reportsTransaction({ options }: ImportedLockModule): boolean {
  try {
    return options.isInTransaction?.() === true;
  } catch {
    // The event must still be emitted. A listener gets this error when it requests a lock.
    return false;
  }
}
