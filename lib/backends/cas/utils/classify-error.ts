import { isLockError } from '../../../errors/is-lock-error.js';
import { LockBackendError } from '../../../errors/lock-backend.error.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { getErrorDetails } from '../../../utils/get-error-details.js';

/** Pairs of an error pattern and the advice to show for it. The first matching pattern is used. */
type ErrorRules = readonly (readonly [RegExp, string])[];

/**
 * The errors of a store that must not be retried, with advice for the user. Each pattern is matched against
 * `<code> <message>`, or against the message alone if the error has no code. The core retries all other errors.
 */
export interface NonRetryableErrors {
  /** Configuration errors, which a retry cannot fix. They become a LockConfigError. */
  readonly config: ErrorRules;
  /** Writes that the server refused and will keep refusing for a while. They become a LockBackendError. */
  readonly refused: ErrorRules;
}

/** Matches the errors of a failed TLS setup. */
export const TLS_ERROR_PATTERN =
  /^\w*(CERT|SELF_SIGNED|UNABLE_TO_|ERR_TLS|ERR_SSL|ERR_OSSL|EPROTO|NO_SSL)|not support SSL|no encryption/;

/**
 * Converts an error of a database client. A permanent error becomes a LockConfigError or a LockBackendError. Any other
 * error becomes a plain Error, which the core retries. Only the message and the code are kept, because clients attach
 * statements, values and passwords to their errors.
 */
export function classifyError(storeName: string, { config, refused }: NonRetryableErrors, error: unknown): Error {
  if (isLockError(error)) return error;
  const { message, code } = getErrorDetails(error);
  const cause = Object.assign(new Error(message), code === '' ? {} : { code });
  const findAdvice = (rules: ErrorRules): string | undefined =>
    rules.find(([pattern]) => pattern.test(code === '' ? message : `${code} ${message}`))?.[1];
  const configAdvice = findAdvice(config);
  if (configAdvice !== undefined)
    return new LockConfigError(`${storeName}: ${configAdvice} (${message})`, undefined, { cause });
  const refusalAdvice = findAdvice(refused);
  return refusalAdvice === undefined
    ? cause
    : new LockBackendError(undefined, `${storeName}: ${refusalAdvice} (${message})`, cause);
}
