import type { LockMode } from '../core/sharing-rule.js';
import type { LockTrial } from './lock-trial.js';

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

/** A lock mode in which a key has room for one more holder, and so behaves like a mutex. */
export interface MutexMode {
  readonly name: string;
  readonly mode: LockMode;
  readonly maxHolders: number;
  /** How many claims hold the key from the beginning to the end of the case. */
  readonly taken: number;
}

/** All modes that behave like a mutex. */
export const mutexModes: readonly [MutexMode, ...MutexMode[]] = [
  { name: 'exclusive', mode: 'exclusive', maxHolders: 1, taken: 0 },
  { name: 'limit 1', mode: { limit: 1 }, maxHolders: 1, taken: 0 },
  { name: 'limit 5, 4 taken', mode: { limit: 5 }, maxHolders: 5, taken: 4 },
];

/** The modes that differ for a claim. To a backend, exclusive mode and a limit of 1 are the same. */
export const mutexClaims: readonly MutexMode[] = mutexModes.filter(
  ({ maxHolders }, n) => mutexModes.findIndex((mode) => mode.maxHolders === maxHolders) === n,
);
