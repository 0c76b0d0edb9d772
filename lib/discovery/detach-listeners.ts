import { Logger, type Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../core/handles/lock-context.js';
import { getTransactionContexts, runAsListener } from '../core/handles/transaction-context.js';
import { isLockError } from '../errors/lock.error.js';
import { getLockServiceToken } from '../get-lock-service-token.util.js';
import { isBullListener } from '../interop/bull.adapter.js';
import { isBullMqListener } from '../interop/bullmq.adapter.js';
import { getPublishMethodNames } from '../interop/cqrs.adapter.js';
import { findEventEmitters } from '../interop/event-emitter.adapter.js';
import type { MethodWrapping } from '../interop/method-wrapping.interface.js';
import { getInjectionTokens } from '../interop/nest-core.adapter.js';
import { type ClassMethod, getInstanceWrappers, getProviderClass } from '../interop/providers.util.js';
import { GATEWAY_HOOKS, isGateway } from '../interop/websockets.adapter.js';
import { type Method, walkPrototypeChain, wrapMethod } from '../interop/wrap-method.util.js';
import { getLockDeclarations } from '../invocation/locked-metadata.util.js';
import { LOCK_MODULE_NAME } from '../lock.constants.js';

/**
 * Returns whether a class of the application has a lock decorator, or whether a class or a factory injects a lock
 * service. The result applies to the whole application, because a listener can reach the locks of any other class, for
 * example through a CommandBus.
 */
export function mayAcquireLocks(modules: ModulesContainer): boolean {
  const serviceTokens = new Set<unknown>();
  for (const { providers } of modules.values()) {
    const name: unknown = providers.get(LOCK_MODULE_NAME)?.instance;
    if (typeof name === 'string') serviceTokens.add(getLockServiceToken(name));
  }
  return getInstanceWrappers(modules).some(({ wrapper }) => {
    const prototypes = walkPrototypeChain(getProviderClass(wrapper)?.prototype ?? null);
    return (
      prototypes.some((prototype) => getLockDeclarations(prototype).length > 0) ||
      getInjectionTokens(wrapper).some((token) => serviceTokens.has(token))
    );
  });
}

/**
 * Returns the wrappers for the methods that Nest and other libraries call without awaiting them: CQRS event handlers,
 * gateway hooks and queue listeners. A wrapped method runs outside the locks and the transaction of the code that
 * triggered it. So the method waits for a lock like any other caller, even if the triggering code holds the lock. A
 * lock error is logged, and does not crash the process.
 */
export function getListenerWrappings(
  modules: ModulesContainer,
  type: Type,
  methods: readonly ClassMethod[],
): MethodWrapping[] {
  const hooks = isGateway(modules, type) ? GATEWAY_HOOKS.filter((name) => name in type.prototype) : [];
  const listeners = methods.filter(({ method }) => isBullListener(method) || isBullMqListener(modules, method));
  return [
    // The EventBus starts event handlers and the commands of sagas. It already logs their errors, so its methods do not
    // need `catchLockErrors`.
    ...getPublishMethodNames(modules, type).map((name) => ({ name, wrap: detachFromLockContext })),
    ...[...hooks, ...listeners.map(({ name }) => name)].map((name) => ({
      name,
      wrap: (method: Method) => catchLockErrors(detachFromLockContext(method)),
    })),
  ].map(({ name, wrap }) => ({ name, purpose: 'detach', wrap }));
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
