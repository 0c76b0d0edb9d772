import { INTERNALS } from './internals.js';
import type { Lock } from './lock.interface.js';

/** Returns whether a value is a lock of any copy of this package, and not a mock of one. */
export function isLock(value: unknown): value is Lock {
  return typeof Object(value)[INTERNALS]?.isReentered === 'boolean';
}
