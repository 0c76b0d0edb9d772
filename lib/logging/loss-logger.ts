// These are the real timers. With fake ones, a test that runs all of its timers would see those of this class.
import { setImmediate, setTimeout } from 'node:timers';
import { Logger } from '@nestjs/common';
import { INTERNALS } from '../core/api/internals.js';
import type { LockObserver, Loss } from '../core/api/lock-observer.interface.js';
import type { LockManager } from '../core/lock-manager.js';
import { quote, withDocsLink } from '../errors/messages.js';

/** The shortest time between two warnings about losses. */
const LOG_INTERVAL_MS = 500;
/** How many keys a warning about the shutdown names. */
const MAX_LOGGED_KEYS = 20;
const ACQUIRE_ADVICE = 'If a lock from acquire() lasts as long as the application, release it in a shutdown hook.';

const logger = new Logger('LockService');

/** Logs the locks that a lock service has lost, and those that delay its shutdown. */
export class LossLogger implements LockObserver {
  private readonly losses: Loss[] = [];
  private readonly keptKeys: string[] = [];
  private isWaiting = false;

  constructor(locks: LockManager) {
    locks[INTERNALS].addObserver(this);
  }

  onLost(loss: Loss): void {
    this.losses.push(loss);
    this.scheduleLog();
  }

  onKeptAfterLoss(key: string): void {
    this.keptKeys.push(key);
    this.scheduleLog();
  }

  onOverdue(keys: readonly string[]): void {
    logger.warn(
      `drainMs is over, and the shutdown continues while these locks are held: ${formatKeys(keys)}. They are renewed ` +
        `until their code releases them, or until the last shutdown hook has run. ${ACQUIRE_ADVICE}`,
    );
  }

  onStopping(): void {
    this.logLosses();
  }

  onClosing(): void {
    this.logLosses();
  }

  private scheduleLog(): void {
    if (this.isWaiting) return;
    this.isWaiting = true;
    setImmediate(() => this.logUntilQuiet());
  }

  private logUntilQuiet(): void {
    this.isWaiting = this.losses.length + this.keptKeys.length > 0;
    if (this.isWaiting) setTimeout(() => this.logUntilQuiet(), LOG_INTERVAL_MS).unref();
    this.logLosses();
  }

  private logLosses(): void {
    const losses = this.losses.splice(0);
    const abandoned = losses.filter(({ error }) => error.reason === 'closed');
    const [first, ...others] = losses.filter(({ error }) => error.reason !== 'closed');
    if (first !== undefined) logger.warn(formatLossWarning(first, others.length));
    if (abandoned.length > 0) logger.warn(formatShutdownWarning(abandoned));
    if (this.keptKeys.length > 0) logger.warn(formatKeptWarning(this.keptKeys.splice(0)));
  }
}

/**
 * Returns one log message that explains the first loss and counts the others, because a process may lose thousands of
 * locks at once after a pause.
 */
function formatLossWarning({ error: { message }, operation }: Loss, otherCount: number): string {
  const suffix = otherCount === 0 ? '' : ` Other locks that were lost at the same time: ${otherCount}.`;
  return `${operation === undefined ? '' : `${operation}: `}${message}${suffix}`;
}

function formatKeptWarning(keys: readonly string[]): string {
  return (
    `These locks are lost, but the server keeps their keys until their code ends or releases them: ${formatKeys(keys)}. ` +
    'Stop the work when lock.signal aborts, and release a lost lock from acquire(). If the code hangs, use forceRelease.'
  );
}

function formatShutdownWarning(losses: readonly Loss[]): string {
  const text =
    `The application has closed while these locks were held, so they are lost: ${formatKeys(losses.map(({ key }) => key))}. ` +
    'On a shared backend, their keys stay locked until their leases end. To let a method finish, increase drainMs. ' +
    ACQUIRE_ADVICE;
  return withDocsLink(text, 'closed');
}

function formatKeys(keys: readonly string[]): string {
  const distinct = [...new Set(keys)];
  const list = distinct.slice(0, MAX_LOGGED_KEYS).map(quote).join(', ');
  return distinct.length > MAX_LOGGED_KEYS ? `${list} and ${distinct.length - MAX_LOGGED_KEYS} more` : list;
}
