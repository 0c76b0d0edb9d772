import { filterEvents } from '../history.js';
import { groupGrantsByKey } from './grants.js';
import { type Oracle } from './oracle.js';

/** P2: after a fenced resource has accepted a write of one holder, it accepts none of an earlier holder. */
export const writeOrder: Oracle = {
  name: 'write order',
  check(history) {
    const found: string[] = [];
    const getRank = new Map<string, number>();
    for (const [key, grants] of groupGrantsByKey(history)) {
      grants
        .filter(({ maxHolders }) => maxHolders === 1)
        .forEach(({ caller }, rank) => getRank.set(`${caller} ${key}`, rank));
    }
    const latest = new Map<string, { readonly rank: number; readonly caller: string }>();
    for (const { caller, key, accepted, at } of filterEvents(history, 'written')) {
      const rank = getRank.get(`${caller} ${key}`);
      if (!accepted || rank === undefined) continue;
      const before = latest.get(key);
      if (before !== undefined && rank < before.rank) {
        found.push(`at ${at.toFixed(1)} ms ${key} accepted a write of ${caller} after one of ${before.caller}`);
      } else {
        latest.set(key, { rank, caller });
      }
    }
    return found;
  },
};
