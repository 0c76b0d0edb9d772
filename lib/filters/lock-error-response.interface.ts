import type { LockError } from '../errors/lock.error.js';

/** The response to a client for a lock error. LockErrorFilter sends it in the format of each transport. */
export interface LockErrorResponse {
  /** HTTP status, 400 to 599, such as 423 if another request holds the lock. Other transports ignore it. */
  readonly status: number;
  /** Error code for the client, such as `'LOCK_NOT_ACQUIRED'`. */
  readonly code: string;
  /** Text for people. The usual text is not the message of the error, because that names keys and servers. */
  readonly message: string;
  /** After how many seconds the client should retry. undefined: it should not. */
  readonly retryAfterSeconds?: number | undefined;
  /** More properties of the response. They must be valid JSON, and replace usual properties of the same name. */
  readonly details?: Readonly<Record<string, unknown>> | undefined;
}

/**
 * The function in the option `errorResponseFactory` of LockModule. Gets the lock error and the usual response, and returns
 * another response, or undefined to send the usual one. If it throws, the usual response is sent and the error is
 * logged.
 */
export type LockErrorResponseFactory = (error: LockError, usual: LockErrorResponse) => LockErrorResponse | undefined;
