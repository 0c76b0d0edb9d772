import type { ConformanceTag } from './case-selection-options.interface.js';
import type { TestContext } from './test-context.js';

/** A test of one requirement that every backend must meet. */
export interface ConformanceCase<Context = TestContext> {
  /** A sentence that states the requirement. It must be unique. */
  readonly name: string;
  /**
   * With `'every mutex'`, the case runs once for each mode that behaves like a mutex (see `mutexModes`). With
   * `'custom'`, it runs only once and chooses the lock modes itself.
   */
  readonly modes: 'every mutex' | 'custom';
  /** Whether a slow machine can fail the case by letting a short lease expire. See `defineTimingSensitiveCase`. */
  readonly isTimingSensitive?: boolean;
  /** The tags of the case, apart from that of its mode. See `addTag`. */
  readonly tags?: readonly ConformanceTag[];
  /** Runs the case. Rejects if the backend does not meet the requirement. */
  readonly run: (context: Context) => Promise<void>;
}

/** Defines a case that runs once for each mode that behaves like a mutex. */
export function defineMutexCase<Context extends TestContext>(
  name: string,
  run: ConformanceCase<Context>['run'],
): ConformanceCase<Context> {
  return { name, modes: 'every mutex', run };
}

/**
 * Defines a case like `defineMutexCase`, for cases that fail if a short lease expires unexpectedly.
 *
 * A correct backend expires the claim of a process that pauses for too long. So these cases get a longer
 * `context.shortLeaseMs` than the others, which outlasts the pauses of a busy machine.
 */
export function defineTimingSensitiveCase<Context extends TestContext>(
  name: string,
  run: ConformanceCase<Context>['run'],
): ConformanceCase<Context> {
  return { name, modes: 'every mutex', isTimingSensitive: true, run };
}

/** Defines a case that runs only once, and that chooses its lock modes itself. */
export function defineSingleCase<Context extends TestContext>(
  name: string,
  run: ConformanceCase<Context>['run'],
): ConformanceCase<Context> {
  return { name, modes: 'custom', run };
}

/** Defines a case like `defineTimingSensitiveCase` that runs only once. */
export function defineTimingSensitiveSingleCase<Context extends TestContext>(
  name: string,
  run: ConformanceCase<Context>['run'],
): ConformanceCase<Context> {
  return { name, modes: 'custom', isTimingSensitive: true, run };
}

/** Returns the cases with one more tag. */
export function addTag<Context extends TestContext>(
  tag: ConformanceTag,
  ...cases: readonly ConformanceCase<Context>[]
): ConformanceCase<Context>[] {
  return cases.map((each) => ({ ...each, tags: [...(each.tags ?? []), tag] }));
}
