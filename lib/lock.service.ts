import 'reflect-metadata';
import { Injectable, Logger, SetMetadata } from '@nestjs/common';
import { INTERNALS } from './core/api/internals.js';
import { setAfterCommitLogger } from './core/handles/transaction-context.js';
import { LockManager } from './core/lock-manager.js';
import { jobOperations } from './diagnostics/reports/job-operations.js';
import { ProcessReporter } from './diagnostics/reports/process-reporter.js';
import { LOCK_SERVICE_METADATA } from './lock.constants.js';

const logger = new Logger('LockService');

setAfterCommitLogger(logger);

/**
 * Acquires, inspects and releases locks. LockModule provides it:
 *
 * ```ts
 * constructor(private readonly locks: LockService) {}
 *
 * async ship(id: string): Promise<void> {
 *   await this.locks.run(`order:${id}`, () => this.send(id)); // other calls for this order wait for this one
 * }
 * ```
 *
 * At shutdown, the application stops accepting requests. Locks are granted until the shutdown hooks of all other
 * modules have run. The shutdown waits up to `drainMs` milliseconds for running calls (default: 10,000). A call that
 * takes longer keeps its lock until those hooks have run. If it is still running then, the lock is lost, and its key
 * stays locked for the rest of its lease.
 */
@SetMetadata(LOCK_SERVICE_METADATA, true)
@Injectable()
export class LockService extends LockManager {
  /** @internal */
  readonly reporter = new ProcessReporter({
    ...this[INTERNALS],
    isJobOperation: (operation) => jobOperations.has(operation),
    warn: (text) => logger.warn(text),
  }).start();

  /**
   * Waits for the running calls and sends the last report, so that the application can close a client that the backend
   * uses.
   *
   * @internal
   */
  async prepareClose(): Promise<void> {
    await this[INTERNALS].waitForRunningCalls();
    this.reporter.sendLastReport();
    await this[INTERNALS].waitForWrites();
  }
}

/**
 * Returns whether an injection token is the LockService class of another loaded copy of this package.
 *
 * @internal
 */
export function isLockServiceOfAnotherCopy(token: unknown): boolean {
  return typeof token === 'function' && token !== LockService && Reflect.hasOwnMetadata(LOCK_SERVICE_METADATA, token);
}

/**
 * Returns whether a test has replaced a lock service with a mock. `instanceof` would not do, because a real service may
 * come from another copy of this package, and a mock may be made from the prototype.
 *
 * @internal
 */
export function isMock(service: Partial<LockManager>): boolean {
  return typeof service[INTERNALS]?.runtime?.stage !== 'string';
}
