import { AssertionError } from 'node:assert';

/**
 * A failure that a slow backend or machine cannot cause, such as two holders at once. A test case that throws this
 * error is never retried.
 */
export class SafetyViolationError extends AssertionError {}

/** @throws SafetyViolationError with this message if the condition is false. */
export function assertSafe(condition: boolean, message: string): void {
  if (!condition) throw new SafetyViolationError({ message });
}
