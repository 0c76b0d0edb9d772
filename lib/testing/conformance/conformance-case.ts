import type { LockTrial } from './lock-test-context.js';

/** One promise that every backend must keep. */
export interface ConformanceCase {
  /** A sentence, unique in its part of the suite. */
  readonly name: string;
  /** `'every mutex'`: the case runs once for each of `mutexModes`. `'own'`: it runs once and sets its modes itself. */
  readonly modes: 'every mutex' | 'own';
  /** Whether the case needs the machine to keep up with a short lease. See `timedCase`. */
  readonly isTimed?: boolean;
  /** Rejects if the backend does not keep the promise. */
  run(trial: LockTrial): Promise<void>;
}

/** Creates a case that must pass in every mode with one holder at a time. */
export function mutexCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'every mutex', run };
}

/**
 * Creates a case like `mutexCase` that waits for a part of a lease, and needs that lease not to end. No duration is both
 * short enough and safe for that, because a correct backend drops the claim of a process that pauses for too long. So
 * the suite measures all delays, and runs the case with a longer `trial.leaseMs` if they explain a failure.
 */
export function timedCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'every mutex', isTimed: true, run };
}

/** Creates a case that runs once. */
export function singleCase(name: string, run: ConformanceCase['run']): ConformanceCase {
  return { name, modes: 'own', run };
}
