const BRAND = Symbol.for('nestjs-locked:LockError');

/** The page that explains the errors. It begins with the name of the package, because logs have messages of many. */
const PAGE = 'nestjs-locked/docs/errors.md';

export type LockErrorCode = 'LOCK_UNAVAILABLE' | 'LOCK_LOST' | 'LOCK_BACKEND' | 'LOCK_REENTRANCY' | 'LOCK_CONFIG';

/**
 * Base class of all errors of this package. Contention, loss and "not known" have a class each, because each needs
 * another reaction: retry later, stop working, or check the backend.
 */
export abstract class LockError extends Error {
  abstract readonly code: LockErrorCode;
  /** The key that the error is about; undefined if there is none. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, options?: ErrorOptions) {
    super(message, options);
    this.key = key;
    this.name = new.target.name;
    Object.defineProperty(this, BRAND, { value: true });
  }
}

/**
 * Returns whether it is an error of this package. Works for another copy of the package in the same process, too, where
 * `instanceof` fails.
 */
export function isLockError(error: unknown): error is LockError {
  return typeof error === 'object' && error !== null && BRAND in error;
}

const ADVICE = {
  busy: 'Increase waitMs or retry later.',
  forced: 'Its claim was removed from the queue with forceRelease.',
};

/** Returns whether the error says that `forceRelease` removed the claim. */
export function isForced(error: unknown): boolean {
  return isLockError(error) && (error as Partial<LockLostError>).reason === 'forced';
}

/**
 * The lock was not granted within `waitMs`, because other callers hold it. The code did not run, so it is safe to
 * retry.
 */
export class LockUnavailableError extends LockError {
  readonly code = 'LOCK_UNAVAILABLE';
  /** How long the call waited, in milliseconds. */
  readonly waitedMs: number;
  /** How many callers were ahead in the queue, as last reported by the backend, or when the call began to wait. */
  readonly ahead: number;
  /** `'busy'`: other callers hold the lock. `'forced'`: `forceRelease` removed the waiting claim from the queue. */
  readonly reason: 'busy' | 'forced';

  constructor(key: string, facts: { waitedMs: number; ahead: number; reason?: 'busy' | 'forced'; advice?: string }) {
    const { waitedMs, ahead, reason = 'busy', advice = ADVICE[reason] } = facts;
    const within = `within ${Math.round(waitedMs)} ms (${ahead} ahead in the queue)`;
    super(explained(`Could not acquire lock ${quote(key)} ${within}. ${advice}`, 'lockunavailableerror'), key);
    this.waitedMs = waitedMs;
    this.ahead = ahead;
    this.reason = reason;
  }
}

/** Why a lock was lost, and how the message says it. */
export const LOSSES = {
  'lease-ended':
    'the lease expired before it was renewed. Check for a blocked event loop or a slow backend, or increase leaseMs.',
  'claim-gone': 'the backend no longer knows it. It expired there, or the backend lost data.',
  forced: 'it was taken away with forceRelease.',
  'max-hold': 'it was held for maxHoldMs.',
  'clock-suspect':
    'the system clock jumped, for example because the machine slept, and no renewal has confirmed the lock yet.',
  fenced: 'a later holder has already used the database, so the transaction was rolled back.',
  closed: 'the application shut down, or its lock manager was closed.',
  // Only `assertHeld` reports this, and a stream that is read too late.
  released: 'it was already released.',
};
export type LossReason = keyof typeof LOSSES;

/** Measured when a lock was lost, in milliseconds. */
export interface LossFacts {
  /** For how long the process did not run. */
  readonly lateMs: number;
  /** For how long the backend had not confirmed the lock. */
  readonly unconfirmedMs: number;
}

/** Returns whether a lease ended because the process did not run. Otherwise the backend was silent. */
export function wasPaused({ lateMs, unconfirmedMs }: LossFacts): boolean {
  // The rest of the time passed before the next renewal was due.
  return lateMs > unconfirmedMs / 2;
}

/** Says why a lease was not renewed in time. */
export function whyLeaseEnded(facts: LossFacts): string {
  const { lateMs, unconfirmedMs } = facts;
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`;
  return wasPaused(facts)
    ? `this process did not run for ${seconds(lateMs)}. Look for code that blocks the event loop, or increase leaseMs.`
    : `the backend had not confirmed it for ${seconds(unconfirmedMs)}. Check the backend, or increase leaseMs.`;
}

/**
 * The lock was lost while your code was running. Another process may hold it by now, so stop writing. The work may have
 * been done in part or in full. Also the `reason` of `lock.signal`.
 */
export class LockLostError extends LockError {
  readonly code = 'LOCK_LOST';
  readonly reason: LossReason;

  /** `problem`: what the process has measured, in place of the general text for the reason. */
  constructor(key: string, reason: LossReason, problem: string = LOSSES[reason]) {
    super(explained(`Lock ${quote(key)} was lost: ${problem}`, reason), key);
    this.reason = reason;
  }
}

/**
 * The backend did not answer or refused the request, or the application is shutting down. The code did not run. `cause`
 * has the original error.
 */
export class LockBackendError extends LockError {
  readonly code = 'LOCK_BACKEND';

  constructor(key: string | undefined, problem: string, cause?: unknown) {
    const message = key === undefined ? problem : `Lock ${quote(key)}: ${problem}`;
    super(explained(message, 'lockbackenderror'), key, cause === undefined ? {} : { cause });
  }
}

const errorsOfBodies = new WeakSet<object>();

export function cameFromBody(error: unknown): void {
  if (isLockError(error)) errorsOfBodies.add(error);
}

/** Returns whether work may have been done before this error, because it is about a lock that a locked body needed. */
export function isAfterWork(error: LockError): boolean {
  return errorsOfBodies.has(error);
}

/** The running code already holds this lock, so waiting for it would never end. Set `reentrant: true` to allow it. */
export class LockReentrancyError extends LockError {
  readonly code = 'LOCK_REENTRANCY';

  constructor(key: string, advice: string) {
    super(explained(`Lock ${quote(key)} is already held by this call chain. ${advice}`, 'lockreentrancyerror'), key);
  }
}

/**
 * A key, an option or a decorated method is wrong. Thrown at start-up where possible, otherwise at the call. The message
 * has the remedy, so it rarely names a page.
 */
export class LockConfigError extends LockError {
  readonly code = 'LOCK_CONFIG';
}

// Checked while the package is loaded, because nearly everything in it needs functions that Node 18 does not have.
if (typeof String.prototype.isWellFormed !== 'function') {
  throw new LockConfigError(`nestjs-locked needs Node.js 20.19 or newer. This is Node.js ${process.version}.`);
}

/** Returns a key for a message: in quotes, on one line, and shortened if it is long. */
export function quote(key: string): string {
  const shown = JSON.stringify(key);
  return shown.length > 120 ? `${shown.slice(0, 117)}…"` : shown;
}

/** Returns milliseconds for a message, in the unit that fits. */
export function duration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} minutes` : `${Math.round(seconds / 3_600)} hours`;
}

/** Returns a wrong value for a message. */
export function show(value: unknown): string {
  return typeof value === 'string'
    ? quote(value)
    : typeof value === 'object' && value !== null
      ? 'an object'
      : String(value);
}

/** Returns the message with the section of the documentation that has cause and remedy. */
export function explained(message: string, section: string): string {
  return `${message} (see ${PAGE}#${section})`;
}

/** Returns the message of an error for the message of another one, which names a section itself. */
function problemOf(error: unknown): string {
  return error instanceof Error ? error.message.split(` (see ${PAGE}#`, 1)[0]! : String(error);
}

/** Returns the error of a failed request to a backend, a new one for each caller. */
export function asLockError(error: unknown, { key, backend }: { key: string | undefined; backend: string }): LockError {
  const problem = problemOf(error);
  if (error instanceof LockConfigError) return new LockConfigError(problem, key, { cause: error });
  return new LockBackendError(key, `the request to the ${backend} backend failed: ${problem}`, error);
}

/**
 * A request was not sent, so it had no effect. Backends reject with it if they can tell, because the core has nothing
 * to undo then. A caller gets LockBackendError with its message.
 */
export class NotSentError extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
    this.name = 'NotSentError';
  }
}

/** Returns the error of a request that was not sent. A LockError stays as it is, because it is final. */
export function notSent(error: Error): Error {
  return isLockError(error) ? error : new NotSentError(error);
}
