import { types } from 'node:util';

/** The size of the longest description, which has a name of 60 characters and a code of 40. */
export const MAX_ERROR_BYTES = 103;

const NAME_PATTERN = /^[A-Za-z][\w$]{0,59}$/;
const CODE_PATTERN = /^(?!undefined$|null$)(?:[A-Za-z_]{1,40}|[A-Z\d]{1,7})$/;

/**
 * Describes the error of a failed run for the job's record, as `Name [code]`. Everyone who can read the backend or the
 * dashboard sees that text, so it omits the message, which may contain secrets. It also omits a name or a code that
 * does not have the usual shape. This function never throws.
 */
export function describeError(error: unknown): string {
  try {
    if (!types.isNativeError(error) && !(error instanceof Error)) return `A value of type ${typeof error} was thrown`;
    const name = typeof error.name === 'string' && NAME_PATTERN.test(error.name) ? error.name : 'Error';
    const code = 'code' in error ? String(error.code) : '';
    return CODE_PATTERN.test(code) ? `${name} [${code}]` : name;
  } catch {
    // A getter of the error has thrown, or its code cannot be converted to a string.
    return 'Error';
  }
}
