import type { LockTestContext } from './lock-test-context.js';

/** A test of one requirement that every backend must meet. */
export interface ConformanceCase {
  /** A sentence that states the requirement. It must be unique within its part of the suite (see `CaseVariant`). */
  readonly name: string;
  /**
   * With `'every mutex'`, the case runs once for each mode that behaves like a mutex (see `mutexModes`). With
   * `'custom'`, it runs only once and chooses the lock modes itself.
   */
  readonly modes: 'every mutex' | 'custom';
  /** Whether a slow machine can fail the case by letting a short lease expire. See `defineTimingSensitiveCase`. */
  readonly isTimingSensitive?: boolean;
  /** Runs the case. Rejects if the backend does not meet the requirement. */
  run(context: LockTestContext): Promise<void>;
}

/** Defines a case that runs once for each mode that behaves like a mutex. */
export function defineMutexCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'every mutex', run };
}

/**
 * Defines a case like `defineMutexCase`, for cases that fail if a short lease expires unexpectedly.
 *
 * No fixed lease duration is both short enough for a fast test and safe on a busy machine, because a correct backend
 * expires the claim of a process that pauses for too long. So the suite measures all delays during the case: pauses of
 * the process, and the durations of backend calls. If the case fails and a delay could be the cause, the suite retries
 * the case with a longer `context.shortLeaseMs`.
 */
export function defineTimingSensitiveCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'every mutex', isTimingSensitive: true, run };
}

/** Defines a case that runs only once, and that chooses its lock modes itself. */
export function defineSingleCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'custom', run };
}

/** Defines a case like `defineTimingSensitiveCase` that runs only once. */
export function defineTimingSensitiveSingleCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'custom', isTimingSensitive: true, run };
}
