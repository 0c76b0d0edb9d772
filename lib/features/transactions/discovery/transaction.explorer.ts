import { Logger, type OnModuleInit } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../../../core/api/internals.js';
import type { LockObserver } from '../../../core/api/lock-observer.interface.js';
import { isRefusal } from '../../../core/api/assert-not-in-transaction.js';
import { getLockModules } from '../../../discovery/get-lock-modules.util.js';
import { describeLockInTransaction, findLocksInTransactions } from './find-locks-in-transactions.js';

const refusalLogger: LockObserver = {
  onCallEnded({ request: { operation } }, result) {
    if (!('error' in result) || !isRefusal(result.error)) return;
    new Logger('LockService').error(`${operation === undefined ? '' : `${operation}: `}${result.error.message}`);
  },
};

/**
 * Makes a lock inside a transaction visible. A LockModule with the option `isInTransaction` refuses such a lock, and
 * this class logs the refusal. For the other modules, it warns at startup about the order of the decorators.
 */
export class TransactionExplorer implements OnModuleInit {
  constructor(private readonly modules: ModulesContainer) {}

  onModuleInit(): void {
    const refusing = getLockModules(this.modules).filter(({ options }) => options.isInTransaction !== undefined);
    for (const { service } of refusing) service?.[INTERNALS].addObserver(refusalLogger);
    const warnings = new Set(
      findLocksInTransactions(this.modules)
        .filter(({ service }) => !refusing.some(({ name }) => name === service))
        .map(describeLockInTransaction),
    );
    if (warnings.size > 0) new Logger('LockModule').warn([...warnings].join('\n'));
  }
}
