/**
 * Returns the fields that identify an error of Node or of a server. `code` and `syscall` may be empty. If a host has
 * several addresses, Node reports an AggregateError, and this function returns the fields of the first error in it.
 */
export function getErrorDetails(error: unknown): {
  readonly message: string;
  readonly code: string;
  readonly syscall: string;
} {
  // Do not check `instanceof Error`, because it is false for Node's own errors under Jest.
  const { message = String(error), code = '', syscall = '', errors = [] } = (error ?? {}) as Record<string, never>;
  return message === '' && errors[0] !== undefined ? getErrorDetails(errors[0]) : { message, code, syscall };
}
