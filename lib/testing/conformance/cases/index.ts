import { evictingCases } from './evicting.cases.js';
import { exclusionCases } from './exclusion.cases.js';
import { faultsCases } from './faults.cases.js';
import { forcingCases } from './forcing.cases.js';
import { holdingCases } from './holding.cases.js';
import { inspectionCases } from './inspection.cases.js';
import { joiningCases } from './joining.cases.js';
import { keysCases } from './keys.cases.js';
import { leasesCases } from './leases.cases.js';
import { notificationsCases } from './notifications.cases.js';
import { orderCases } from './order.cases.js';
import { runningCases } from './running.cases.js';
import { sequencesCases } from './sequences.cases.js';
import { waitingCases } from './waiting.cases.js';
import { withdrawingCases } from './withdrawing.cases.js';
import type { ConformanceCase } from '../conformance-case.js';
import { mutexClaims, type MutexMode, mutexModes } from '../mutex-modes.js';

/** A case in one of its modes. */
export interface CaseInMode {
  /** `'claims'`: tests the contract of `LockBackend` directly. `'locks'`: tests lock managers that use the backend. */
  readonly part: 'claims' | 'locks';
  readonly name: string;
  /** The name, followed by the mode if the case runs in several modes. */
  readonly title: string;
  readonly mode: MutexMode;
  readonly isTimed: boolean;
  readonly run: ConformanceCase['run'];
}

const claims: readonly ConformanceCase[] = [
  ...joiningCases,
  ...withdrawingCases,
  ...evictingCases,
  ...orderCases,
  ...sequencesCases,
  ...leasesCases,
  ...notificationsCases,
  ...inspectionCases,
  ...keysCases,
];

const locks: readonly ConformanceCase[] = [
  ...exclusionCases,
  ...waitingCases,
  ...holdingCases,
  ...forcingCases,
  ...runningCases,
  ...faultsCases,
];

/** All cases of the suite. A case for a mutex is in it once for each mode that behaves like one. */
export const conformanceCases: readonly CaseInMode[] = [
  ...inModes('claims', claims, mutexClaims),
  ...inModes('locks', locks, mutexModes),
];

function inModes(
  part: CaseInMode['part'],
  cases: readonly ConformanceCase[],
  mutexes: readonly MutexMode[],
): CaseInMode[] {
  return cases.flatMap(({ name, modes, isTimed = false, run }) =>
    modes === 'every mutex'
      ? mutexes.map((mode) => ({ part, name, title: `${name} [${mode.name}]`, mode, isTimed, run }))
      : [{ part, name, title: name, mode: mutexModes[0], isTimed, run }],
  );
}
