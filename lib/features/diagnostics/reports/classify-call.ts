import type { Call, CallResult } from '../../../core/api/lock-observer.interface.js';
import { LockLostError } from '../../../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../../../errors/lock-not-acquired.error.js';
import { isLockError } from '../../../errors/lock.error.js';
import { getMessageWithoutDocsLink, maskUserInfo } from '../../../errors/messages.js';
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

/**
 * Decides the outcome of a call. See `Outcome`.
 *
 * @param isCounted Returns whether an error has decided the outcome of another call. The error of a nested call does
 * not count again for the calls that pass it on.
 */
export function classifyCall(
  { request }: Call,
  result: CallResult,
  isCounted: (error: object) => boolean,
): Classification {
  switch (result.type) {
    case 'completed': {
      if (result.bodyError === undefined) return RAN;
      const errors = listCauses(result.bodyError).filter(isLockError);
      const [error] = errors;
      return error === undefined || error.code === 'LOCK_NOT_ACQUIRED' || errors.some(isCounted) ? RAN : fail(error);
    }
    case 'refused':
      return { outcome: 'busy' };
    case 'aborted': {
      const isTimeout = isTimeoutError(result.reason) || result.waitedMs >= MIN_ABORTED_WAIT_MS;
      // A candidate for the leadership expects to wait until it is told to stop.
      return { outcome: isTimeout && !request.isLeader ? 'timedOut' : 'busy' };
    }
    case 'lost':
      return { outcome: 'lost', reason: result.error.reason, error: result.error };
    case 'failed':
      return fail(result.error);
    case 'rejected':
      return classifyError(result.error, request.waitMs);
  }
}

function classifyError(error: unknown, waitMs: number): Classification {
  // A nested call fails with the loss of the outer lock.
  if (error instanceof LockLostError) return { outcome: 'lost', reason: error.reason, error };
  if (!(error instanceof LockNotAcquiredError)) return fail(error);
  if (error.reason === 'forced') return { outcome: 'lost', reason: 'forced', error };
  const hasWaited = waitMs > 0 && error.reason === 'busy';
  return { outcome: hasWaited ? 'timedOut' : 'busy', error };
}

function fail(error: unknown): Classification {
  const message = maskUserInfo(getMessageWithoutDocsLink(error)).slice(0, MAX_MESSAGE_LENGTH);
  return { outcome: 'failed', message, error };
}

/** Returns an error and its causes. It reads only plain properties, because an observer must not throw. */
function listCauses(error: unknown): unknown[] {
  const causes: unknown[] = [];
  for (let cause = error; typeof cause === 'object' && cause !== null && causes.length < MAX_CAUSES;) {
    causes.push(cause);
    cause = Object.getOwnPropertyDescriptor(cause, 'cause')?.value;
  }
  return causes;
}

/** Returns whether the reason of an abort is that of `AbortSignal.timeout()`. */
function isTimeoutError(reason: unknown): boolean {
  return reason instanceof DOMException && reason.name === 'TimeoutError';
}
