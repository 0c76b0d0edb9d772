import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../core/handles/lock-context.js';
import { findEventBusSubjects } from '../interop/cqrs.adapter.js';
import { type Method, wrapMethod } from '../interop/wrap-method.util.js';

/**
 * Makes the event handlers and sagas of CQRS run outside the locks of the publishing code, which does not await them.
 * They wait for a lock like any other caller. The publisher stays part of the publishing code.
 */
export function detachEventHandlers(modules: ModulesContainer): void {
  for (const subject of findEventBusSubjects(modules)) wrapMethod(subject, 'next', 'detach', detachFromLockContext);
}

function detachFromLockContext(method: Method): Method {
  return function (...args) {
    return runOutsideOfLocks(() => method.apply(this, args));
  };
}
