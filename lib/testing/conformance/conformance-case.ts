import type { ConformanceTag } from './conformance-selection.interface.js';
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
  /** The tags of the case, apart from those of its part and its mode. See `addTag`. */
  readonly tags?: readonly ConformanceTag[];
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
 * A correct backend expires the claim of a process that pauses for too long. So these cases get a longer
 * `context.shortLeaseMs` than the others, which outlasts the pauses of a busy machine.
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

/** Returns the cases with one more tag. */
export function addTag(tag: ConformanceTag, ...cases: readonly ConformanceCase[]): ConformanceCase[] {
  return cases.map((each) => ({ ...each, tags: [...(each.tags ?? []), tag] }));
}
