import type { LockMode } from '../../core/lock-mode.js';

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
