import { type Entry } from '../history.js';

/** Checks one guarantee. `check` returns a sentence for each violation in a history. */
export interface Oracle {
  readonly name: string;
  readonly check: (history: readonly Entry[]) => string[];
}
