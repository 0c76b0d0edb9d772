import 'reflect-metadata';
import { Injectable, Logger, SetMetadata } from '@nestjs/common';
import { INTERNALS } from './core/internals.js';
import { LockManager } from './core/lock-manager.js';
import { Reporter } from './diagnostics/process-reporter.js';
import { LOCK_SERVICE } from './lock.constants.js';

const logger = new Logger('LockService');

/**
 * Acquires, inspects and releases locks. LockModule provides it:
 *
 * ```ts
 * constructor(private readonly locks: LockService) {}
 *
 * async ship(id: string): Promise<void> {
 *   await this.locks.run(`order:${id}`, () => this.send(id)); // other calls for this order wait until it has ended
 * }
 * ```
 *
 * When the application shuts down, it accepts no more requests. Those that it has still get their locks, and have `drainMs`
 * milliseconds to end (default: 10 000). After that, they lose their locks, and new calls fail with LockBackendError.
 */
@SetMetadata(LOCK_SERVICE, true)
@Injectable()
export class LockService extends LockManager {
  private readonly reporter = new Reporter({
    ...this[INTERNALS],
    warn: (text) => logger.warn(text),
  }).start();

  override async close(): Promise<void> {
    await this.drain();
    this.reporter.end();
    await super.close();
  }
}

/** Returns whether an injection token is the class LockService of another copy of this package. */
export function isOfAnotherCopy(token: unknown): boolean {
  return typeof token === 'function' && token !== LockService && Reflect.hasOwnMetadata(LOCK_SERVICE, token);
}
