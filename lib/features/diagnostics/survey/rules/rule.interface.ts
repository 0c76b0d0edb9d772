import type { Snapshot } from '../snapshot.interface.js';
import type { Finding } from '../survey.interface.js';

/** What a rule has found. `diagnose` completes it to a finding. */
export interface Problem
  extends
    Pick<Finding, 'kind' | 'severity' | 'title' | 'sentence' | 'remedy' | 'job' | 'operation'>,
    Partial<Pick<Finding, 'keys' | 'isHanging'>> {
  /** What tells the problem from others of its kind. The default is the job, or else the keys. */
  readonly subject?: string;
  /** Whether the problem is left out if earlier ones have all of its keys. The default is true. */
  readonly isExplainedByKeys?: boolean;
  /** When the problem began, if the data shows it. */
  readonly since?: number | undefined;
  /** How long ago the problem was last seen, if it is an event. An old event becomes a notice (see `diagnose`). */
  readonly agoMs?: number | undefined;
}

export type Rule = (snapshot: Snapshot) => readonly Problem[];
