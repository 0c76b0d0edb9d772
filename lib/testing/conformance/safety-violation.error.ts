import { AssertionError } from 'node:assert';

/** A failure that no delay can explain, such as two holders at once. A case that fails with it is never retried. */
export class SafetyViolationError extends AssertionError {}

/** @throws SafetyViolationError with this message if the condition is false. */
export function assertSafe(condition: boolean, message: string): void {
  if (!condition) throw new SafetyViolationError({ message });
}
