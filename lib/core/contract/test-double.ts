import type { LockBackend } from './lock-backend.interface.js';

/** `Symbol.for` makes the mark the same in every copy of the package. */
const TEST_DOUBLE = Symbol.for('nestjs-locked:test-double');

/**
 * Marks the backend of one of this package's test doubles. Under its locks, `fence` accepts a mocked transaction.
 */
export function markAsTestDouble<Backend extends LockBackend>(backend: Backend): Backend {
  return Object.defineProperty(backend, TEST_DOUBLE, { value: true });
}

export function isTestDouble(backend: LockBackend): boolean {
  return Reflect.get(backend, TEST_DOUBLE) === true;
}
