import { LockBackendError } from '../../../errors/lock-backend.error.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { isLockError } from '../../../errors/lock.error.js';

type Advice = readonly (readonly [RegExp, string])[];

/**
 * The errors of a store that are final, with what to do about them. A pattern fits `<code> <message>`, or a message
 * without a code. After any other error, the core asks again.
 */
export interface FinalErrors {
  /** Errors of the configuration, which a retry does not solve. */
  readonly config: Advice;
  /** Rejected writes that had no effect, and that a retry will not help soon. */
  readonly refused: Advice;
}

/** The errors of a connection that cannot be encrypted. */
export const NO_TLS =
  /^\w*(CERT|SELF_SIGNED|UNABLE_TO_|ERR_TLS|ERR_SSL|ERR_OSSL|EPROTO|NO_SSL)|not support SSL|no encryption/;

/**
 * Returns what tells the errors of Node and of a server apart. `code` and `syscall` may be empty. If a host has several
 * addresses, Node reports one error for each. The first one is enough.
 */
export function factsOf(error: unknown): { readonly message: string; readonly code: string; readonly syscall: string } {
  // Without `instanceof Error`, because it is false for the errors of Node in a test of Jest.
  const { message = String(error), code = '', syscall = '', errors = [] } = (error ?? {}) as Record<string, never>;
  return message === '' && errors[0] !== undefined ? factsOf(errors[0]) : { message, code, syscall };
}

/**
 * Returns the error of a failed call as the core needs it: LockConfigError and LockBackendError are final. Clients add
 * statements, values and passwords to their errors, so only message and code are kept.
 */
export function classified(store: string, { config, refused }: FinalErrors, error: unknown): Error {
  if (isLockError(error)) return error;
  const { message, code } = factsOf(error);
  const cause = Object.assign(new Error(message), code === '' ? {} : { code });
  const adviceOf = (all: Advice): string | undefined =>
    all.find(([pattern]) => pattern.test(code === '' ? message : `${code} ${message}`))?.[1];
  const advice = adviceOf(config);
  if (advice !== undefined) return new LockConfigError(`${store}: ${advice} (${message})`, undefined, { cause });
  const refusal = adviceOf(refused);
  return refusal === undefined ? cause : new LockBackendError(undefined, `${store}: ${refusal} (${message})`, cause);
}
