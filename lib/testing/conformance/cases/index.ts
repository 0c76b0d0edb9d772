import { evictingCases } from './evicting.cases.js';
import { exclusionCases } from './exclusion.cases.js';
import { faultsCases } from './faults.cases.js';
import { forceReleaseCases } from './force-release.cases.js';
import { holdingCases } from './holding.cases.js';
import { inspectionCases } from './inspection.cases.js';
import { joiningCases } from './joining.cases.js';
import { keysCases } from './keys.cases.js';
import { leasesCases } from './leases.cases.js';
import { loadCases } from './load.cases.js';
import { notificationsCases } from './notifications.cases.js';
import { orderCases } from './order.cases.js';
import { processExitCases } from './process-exit.cases.js';
import { recordsCases } from './records.cases.js';
import { reservationRunsCases } from './reservation-runs.cases.js';
import { reservationsCases } from './reservations.cases.js';
import { reservingCases } from './reserving.cases.js';
import { runCases } from './run.cases.js';
import { sequencesCases } from './sequences.cases.js';
import { waitingCases } from './waiting.cases.js';
import { withdrawingCases } from './withdrawing.cases.js';
import { addTag, type ConformanceCase } from '../conformance-case.js';
import type { ConformanceTag } from '../conformance-selection.interface.js';
import { distinctMutexModes, type MutexMode, mutexModes } from '../mutex-modes.js';

/** A conformance case, combined with one of the modes in which it runs. */
export interface CaseVariant {
  /**
   * The `'claims'` part tests the contract of `LockBackend` directly. The `'locks'` part tests lock managers that use
   * the backend. The `'load'` part tests lock managers under load and at the exit of a process, one case at a time.
   */
  readonly part: 'claims' | 'locks' | 'load';
  readonly name: string;
  /** `name`, followed by the mode if the case runs in several modes. */
  readonly title: string;
  /** All tags of the case, including those of its part and its mode. */
  readonly tags: readonly ConformanceTag[];
  readonly mode: MutexMode;
  readonly isTimingSensitive: boolean;
  readonly run: ConformanceCase['run'];
}

const claimCases: readonly ConformanceCase[] = [
  ...joiningCases,
  ...withdrawingCases,
  ...evictingCases,
  ...orderCases,
  ...sequencesCases,
  ...leasesCases,
  ...notificationsCases,
  ...inspectionCases,
  ...keysCases,
  ...addTag('records', ...recordsCases),
  ...addTag('reservations', ...reservationsCases, ...reservationRunsCases),
];

const lockCases: readonly ConformanceCase[] = [
  ...exclusionCases,
  ...waitingCases,
  ...holdingCases,
  ...forceReleaseCases,
  ...runCases,
  ...addTag('reservations', ...reservingCases),
  ...addTag('faults', ...faultsCases),
];

/** All cases of the suite. A mutex case appears once for each mode that behaves like a mutex. */
export const conformanceCases: readonly CaseVariant[] = [
  ...createVariants('claims', claimCases, distinctMutexModes),
  ...createVariants('locks', lockCases, mutexModes),
  ...createVariants('load', [...loadCases, ...addTag('process-exit', ...processExitCases)], mutexModes),
];

function createVariants(
  part: CaseVariant['part'],
  cases: readonly ConformanceCase[],
  mutexes: readonly MutexMode[],
): CaseVariant[] {
  return cases.flatMap(({ name, modes, tags = [], isTimingSensitive = false, run }) =>
    (modes === 'every mutex' ? mutexes : [mutexModes[0]]).map((mode) => ({
      part,
      name,
      title: modes === 'every mutex' ? `${name} [${mode.name}]` : name,
      tags: mode.mode === 'exclusive' ? [part, ...tags] : [part, ...tags, 'semaphore'],
      mode,
      isTimingSensitive,
      run,
    })),
  );
}
