/**
 * Turns stack traces off, because a simulation creates errors by the hundred thousand. Returns a function that turns
 * them on again.
 */
export function disableStackTraces(): () => void {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  return () => void (Error.stackTraceLimit = stackTraceLimit);
}
