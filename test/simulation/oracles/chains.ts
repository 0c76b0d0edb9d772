import { filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/** The store grants no claim of a chain behind one that it has refused, so a key that a call has not reached is free. */
export const chains: Oracle = {
  name: 'chains',
  check(history) {
    /** Whether the first attempt of each claim was granted, or undefined if it failed. */
    const wasGranted = new Map<string, boolean | undefined>();
    for (const entry of filterEvents(history, 'responded', 'failed')) {
      if (!wasGranted.has(entry.claim))
        wasGranted.set(entry.claim, entry.event === 'responded' ? entry.status?.held : undefined);
    }
    return filterEvents(history, 'chained')
      .filter(({ claim, previous }) => wasGranted.get(claim) === true && wasGranted.get(previous) === false)
      .map(({ claim, previous }) => `${claim} was granted although ${previous} was refused`);
  },
};
