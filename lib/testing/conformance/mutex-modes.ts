import type { LockMode } from '../../core/lock-mode.js';

/** A setup in which a key has room for exactly one more holder, and therefore behaves like a mutex. */
export interface MutexMode {
  readonly name: string;
  readonly mode: LockMode;
  readonly maxHolders: number;
  /** The number of background holders. These claims hold the key during the whole case, and fill all slots but one. */
  readonly backgroundHolderCount: number;
}

/** All modes that behave like a mutex. */
export const mutexModes: readonly [MutexMode, ...MutexMode[]] = [
  { name: 'exclusive', mode: 'exclusive', maxHolders: 1, backgroundHolderCount: 0 },
  { name: 'limit 1', mode: { limit: 1 }, maxHolders: 1, backgroundHolderCount: 0 },
  { name: 'limit 5, 4 taken', mode: { limit: 5 }, maxHolders: 5, backgroundHolderCount: 4 },
];

/** The modes that a backend can distinguish. To a backend, exclusive mode and a limit of 1 are the same. */
export const distinctMutexModes: readonly MutexMode[] = mutexModes.filter(
  ({ maxHolders }, n) => mutexModes.findIndex((mode) => mode.maxHolders === maxHolders) === n,
);
