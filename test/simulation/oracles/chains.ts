import { filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/** The store grants no claim of a chain behind one that it has refused, so a key that a call has not reached is free. */
export const chains: Oracle = {
  name: 'chains',
  check(history) {
    /** Whether the first attempt of each claim was granted, if that was known before its second request. */
    const wasGranted = new Map<string, boolean | undefined>();
    const requestCounts = new Map<string, number>();
    for (const entry of filterEvents(history, 'sent', 'responded')) {
      const count = requestCounts.get(entry.claim) ?? 0;
      if (entry.event === 'sent') requestCounts.set(entry.claim, count + 1);
      else if (count === 1) wasGranted.set(entry.claim, entry.status?.held);
    }
    return filterEvents(history, 'chained')
      .filter(({ claim, previous }) => wasGranted.get(claim) === true && wasGranted.get(previous) === false)
      .map(({ claim, previous }) => `${claim} was granted although ${previous} was refused`);
  },
};
