import type { Call, CallResult } from '../../../core/api/lock-observer.interface.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { LockLostError } from '../../../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../../../errors/lock-not-acquired.error.js';
import type { LockError } from '../../../errors/lock.error.js';
import { getMessageWithoutDocsLink, maskUserInfo, truncate } from '../../../errors/messages.js';
import type { Failure } from './operation-report.js';

/** An aborted call counts as timed out after this wait, because a caller may limit its wait with a signal. */
const MIN_ABORTED_WAIT_MS = 1_000;
const MAX_MESSAGE_LENGTH = 400;
/** How many causes of an error are searched for an error of this package. */
const MAX_CAUSES = 10;

/** The outcome of a call, with the error that has caused it. */
export type Classification = (Failure | { readonly outcome: 'ran' } | { readonly outcome: 'busy' }) & {
  readonly error?: unknown;
};

const RAN: Classification = { outcome: 'ran' };
const BUSY: Classification = { outcome: 'busy' };

/** What is known about errors from earlier calls and losses. */
export interface KnownErrors {
  /** Returns whether the error has decided the outcome of another call, so that it must not count again. */
  isCounted(error: object): boolean;
  /**
   * Returns why a lock was lost, or undefined if the error is not that of a lost lock. A leader is told to stop with a
   * LockLostError, although its key is still held.
   */
  getLossReason(error: object): Failure['reason'];
}

/** Decides the outcome of a call. See `Outcome`. */
export function classifyCall({ request }: Call, result: CallResult, known: KnownErrors): Classification {
  switch (result.type) {
    case 'completed': {
      if (result.bodyError === undefined) return RAN;
      const errors = listLockErrors(result.bodyError);
      const [error] = errors;
      return error === undefined || isAboutOtherCall(error) || errors.some(known.isCounted) ? RAN : fail(error);
    }
    case 'refused':
      return BUSY;
    case 'aborted': {
      const isTimeout = isTimeoutError(result.reason) || result.waitedMs >= MIN_ABORTED_WAIT_MS;
      // A candidate for the leadership expects to wait until it is told to stop.
      return isTimeout && !request.isLeader ? { outcome: 'timedOut' } : BUSY;
    }
    case 'lost':
      return findLoss(result.error, known) ?? RAN;
    case 'failed':
      return fail(result.error);
    case 'rejected':
      return findLoss(result.error, known) ?? classifyRejection(result.error, request.waitMs);
  }
}

/** A call whose lock was lost before its body began has the loss as the cause of its error. */
function findLoss(error: unknown, known: KnownErrors): Classification | undefined {
  const loss = listLockErrors(error).find((cause) => known.getLossReason(cause) !== undefined);
  return loss && { outcome: 'lost', reason: known.getLossReason(loss), error: loss };
}

function classifyRejection(error: unknown, waitMs: number): Classification {
  if (!(error instanceof LockNotAcquiredError))
    return isLockError(error) && isAboutOtherCall(error) ? BUSY : fail(error);
  if (error.reason === 'forced') return { outcome: 'lost', reason: 'forced', error };
  return waitMs > 0 && error.reason === 'busy' ? { outcome: 'timedOut', error } : { outcome: 'busy', error };
}

/** Returns whether an error only says that a nested call has found its key busy, or that a leader has to stop. */
function isAboutOtherCall(error: LockError): boolean {
  if (error instanceof LockLostError) return error.reason === 'closed' || error.reason === 'released';
  return error.code === 'LOCK_NOT_ACQUIRED';
}

function fail(error: unknown): Classification {
  const message = truncate(maskUserInfo(getMessageWithoutDocsLink(error)), MAX_MESSAGE_LENGTH);
  return { outcome: 'failed', message, error };
}

/** Returns the errors of this package among an error and its causes. It runs no getter of the application. */
function listLockErrors(error: unknown): LockError[] {
  const causes: unknown[] = [];
  for (let cause = error; typeof cause === 'object' && cause !== null && causes.length < MAX_CAUSES;) {
    causes.push(cause);
    cause = Object.getOwnPropertyDescriptor(cause, 'cause')?.value;
  }
  return causes.filter(isLockError);
}

/** Returns whether the reason of an abort is that of `AbortSignal.timeout()`. */
function isTimeoutError(reason: unknown): boolean {
  return reason instanceof DOMException && reason.name === 'TimeoutError';
}
