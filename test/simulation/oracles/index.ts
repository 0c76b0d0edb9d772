import { type Entry } from '../history.js';
import { backOffs } from './back-offs.js';
import { callOrder } from './call-order.js';
import { chains } from './chains.js';
import { correctAnswers } from './correct-answers.js';
import { lateRenewals } from './late-renewals.js';
import { liveness } from './liveness.js';
import { mutualExclusion } from './mutual-exclusion.js';
import { losses } from './losses.js';
import { type Oracle } from './oracle.js';
import { reentrantTurns } from './reentrant-turns.js';
import { reservations } from './reservations.js';
import { residue } from './residue.js';
import { runningCode } from './running-code.js';
import { tokenOrder } from './token-order.js';
import { writeOrder } from './write-order.js';

export const oracles: readonly Oracle[] = [
  runningCode,
  mutualExclusion,
  tokenOrder,
  writeOrder,
  liveness,
  losses,
  residue,
  callOrder,
  correctAnswers,
  reentrantTurns,
  reservations,
  backOffs,
  chains,
  lateRenewals,
];

export interface Violation {
  readonly oracle: string;
  readonly text: string;
}

/** Returns all violations that the oracles find in a history. */
export function findViolations(history: readonly Entry[], selectedOracles: readonly Oracle[] = oracles): Violation[] {
  return selectedOracles.flatMap(({ name, check }) => check(history).map((text) => ({ oracle: name, text })));
}
