// These are the real timers. With fake ones, a test that runs all of its timers would see those of this class.
import { setImmediate, setTimeout } from 'node:timers';
import { Logger } from '@nestjs/common';
import { INTERNALS } from '../core/api/internals.js';
import type { LockObserver, Loss, ObservedLock } from '../core/api/lock-observer.interface.js';
import type { LockManager } from '../core/lock-manager.js';
import { quote, withDocsLink } from '../errors/messages.js';

/** The shortest time between two warnings about losses. */
const LOG_INTERVAL_MS = 500;
/** How many keys a warning about the shutdown names. */
const MAX_LOGGED_KEYS = 20;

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

  onOverdue(locks: readonly ObservedLock[]): void {
    for (const [remedy, calls] of groupCallsByRemedy(locks)) logger.warn(formatOverdueWarning(calls, remedy));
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
    for (const [remedy, calls] of groupCallsByRemedy(abandoned)) logger.warn(formatShutdownWarning(calls, remedy));
    if (this.keptKeys.length > 0) logger.warn(formatKeptWarning(this.keptKeys.splice(0)));
  }
}

/**
 * Returns one log message that explains the first loss and counts the others, because a process may lose thousands of
 * locks at once after a pause.
 */
function formatLossWarning({ error: { message }, request: { operation } }: Loss, otherCount: number): string {
  const suffix = otherCount === 0 ? '' : ` Other locks that were lost at the same time: ${otherCount}.`;
  return `${operation === undefined ? '' : `${operation}: `}${message}${suffix}`;
}

function formatKeptWarning(keys: readonly string[]): string {
  return (
    'These locks are lost, but the server keeps their keys until their code ends or releases them: ' +
    `${formatList(keys.map(quote))}. ` +
    'Stop the work when lock.signal aborts, and release a lost lock from acquire(). If the code hangs, use forceRelease.'
  );
}

function formatOverdueWarning(calls: readonly string[], remedy: string): string {
  return (
    `drainMs is over, and the shutdown continues while these calls hold or wait for a lock: ${formatList(calls)}. ` +
    `Locks work until the application has closed. ${remedy}`
  );
}

function formatShutdownWarning(calls: readonly string[], remedy: string): string {
  const text =
    `The application has closed while these locks were held, so they are lost: ${formatList(calls)}. ` +
    `On a shared backend, their keys stay locked until their leases end. ${remedy}`;
  return withDocsLink(text, 'closed');
}

/** Groups the locks that have outlasted a shutdown, so that each warning advises only what helps its own locks. */
function groupCallsByRemedy(locks: readonly ObservedLock[]): ReadonlyMap<string, readonly string[]> {
  const groups = new Map<string, string[]>();
  for (const { key, request } of locks) {
    const remedy = getShutdownRemedy(request);
    const calls = groups.get(remedy) ?? [];
    calls.push(request.operation === undefined ? quote(key) : `${quote(key)} (${request.operation})`);
    groups.set(remedy, calls);
  }
  return groups;
}

function getShutdownRemedy({ hasBody, isLeader }: ObservedLock['request']): string {
  if (isLeader) return 'A leader must stop its work when lock.signal aborts, and has only drainMs for its last step.';
  if (hasBody) return 'End long work early when isClosing of LockService is true, or increase drainMs.';
  return (
    'A shutdown does not wait for a lock from acquire() or tryAcquire(). Use run() instead, or finish the work and ' +
    'release the lock in onModuleDestroy, before your clients close.'
  );
}

function formatList(items: readonly string[]): string {
  const distinct = [...new Set(items)];
  const list = distinct.slice(0, MAX_LOGGED_KEYS).join(', ');
  return distinct.length > MAX_LOGGED_KEYS ? `${list} and ${distinct.length - MAX_LOGGED_KEYS} more` : list;
}
