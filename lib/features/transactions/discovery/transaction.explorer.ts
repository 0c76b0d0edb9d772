import { Logger, type OnModuleInit } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { runOutsideOfLocks } from '../../../core/handles/lock-context.js';
import { getLockModules } from '../../../get-lock-modules.util.js';
import { findEventBusSubjects } from '../../../interop/cqrs.adapter.js';
import { type Method, wrapMethod } from '../../../interop/wrap-method.util.js';
import { findEventEmitters } from '../interop/event-emitter.adapter.js';
import { hasOnlyUnknownHosts } from '../interop/nestjs-cls.adapter.js';
import { getTransactionContexts, runAsListener } from '../transaction-context.js';
import { describeLockInTransaction, findLocksInTransactions } from './find-locks-in-transactions.js';

const UNKNOWN_HOST_WARNING =
  'The application uses @nestjs-cls/transactional, but the adapter in the option transactions has not got its ' +
  'TransactionHost. With transaction: true, the propagations REQUIRES_NEW and NOT_SUPPORTED would join the ' +
  'transaction. Pass the host, as in fromPrisma(prisma, { host }).';

/**
 * At startup, warns about transactions that would not be protected, and takes the listeners of events out of the
 * transaction of the emitting code, which does not await them. The listeners of `emitAsync()` stay in the transaction.
 */
export class TransactionExplorer implements OnModuleInit {
  constructor(private readonly modules: ModulesContainer) {}

  onModuleInit(): void {
    const { modules } = this;
    const services = getLockModules(modules).flatMap(({ name, options }) => (options.transactions ? name : []));
    const warnings = new Set(
      // A LockModule with the `transactions` option needs no warning, because it rejects such calls at run time.
      findLocksInTransactions(modules)
        .filter(({ service }) => !services.includes(service))
        .map(describeLockInTransaction),
    );
    // Only a warning is possible, because the host may belong to a database that no lock uses.
    if (services.length > 0 && hasOnlyUnknownHosts(modules)) warnings.add(UNKNOWN_HOST_WARNING);
    if (warnings.size > 0) new Logger('LockModule').warn([...warnings].join('\n'));
    // This needs no `transactions` option, because the test doubles have transactions without it.
    for (const subject of findEventBusSubjects(modules)) wrapMethod(subject, 'next', 'transaction', wrapPublish);
    if (services.length === 0) return;
    for (const emitter of findEventEmitters(modules)) wrapMethod(emitter, 'emit', 'transaction', wrapEmit);
  }
}

function wrapPublish(publish: Method): Method {
  return function (...args) {
    return runAsListener(() => publish.apply(this, args));
  };
}

/** Inside a transaction, the listeners also leave the locks of the emitting code. */
function wrapEmit(emit: Method): Method {
  return function (...args) {
    if (!getTransactionContexts().some(({ kind }) => kind === 'member')) return emit.apply(this, args);
    return runAsListener(() => runOutsideOfLocks(() => emit.apply(this, args)));
  };
}
