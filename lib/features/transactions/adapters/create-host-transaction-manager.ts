import { AsyncLocalStorage } from 'node:async_hooks';
import type { TransactionManager } from '../base-transaction-runner.js';
import { REFUSALS } from '../refusals.js';
import { runSuspended } from '../transaction-context.js';
import type { TransactionRouter } from '../transaction-router.js';
import type { TransactionHostLike } from './orm-adapter-options.interface.js';
import { readProperty, wrapOwnMethod } from './wrap-own-method.js';

/**
 * Lets the `TransactionHost` of `@nestjs-cls/transactional` open the transactions of a client. The host is hooked,
 * because its client cannot see the propagation: REQUIRES_NEW would become a savepoint, and NOT_SUPPORTED would join.
 *
 * @internal
 */
export function createHostTransactionManager<Handle>(
  host: TransactionHostLike,
  router: TransactionRouter<Handle>,
): TransactionManager {
  if (router.shouldHook(host)) hookHost(host, router);
  const leave = <T>(callback: () => T): T => {
    let runOutside = (inner: () => T): T => inner();
    // The host accepts only an async callback, which it calls at once.
    void host.withoutTransaction(async () => void (runOutside = AsyncLocalStorage.snapshot()));
    return runOutside(callback);
  };
  return {
    run: (body) => host.withTransaction(body),
    isActive: () => host.isTransactionActive(),
    prepareLeave: () => leave,
  };
}

function hookHost<Handle>(host: TransactionHostLike, router: TransactionRouter<Handle>): void {
  wrapOwnMethod(host, 'withTransaction', (call, args) => {
    if (router.scope === undefined || args[0] === 'NOT_SUPPORTED') return call();
    const options = args.find((arg) => typeof arg === 'object');
    const refusal = args[0] === 'REQUIRES_NEW' ? REFUSALS.independent : undefined;
    return router.guard({ refusal, isolationLevel: readProperty(options, 'isolationLevel') }, call);
  });
  wrapOwnMethod(host, 'withoutTransaction', (call) => {
    // The host also calls this method for other propagations if it has no transaction.
    if (!host.isTransactionActive()) return call();
    return runSuspended(call, ({ client, kind }) => client === router && kind !== 'listener');
  });
}
