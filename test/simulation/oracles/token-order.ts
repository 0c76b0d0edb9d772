import { groupGrantsByKey } from './grants.js';
import { type Oracle } from './oracle.js';

/**
 * Fencing tokens rise from one exclusive holder of a key to the next. The token of a shared holder is above that of
 * every exclusive holder before it. Only shared callers of one claim have the same token.
 */
export const tokenOrder: Oracle = {
  name: 'token order',
  check(history) {
    const found: string[] = [];
    for (const [key, grants] of groupGrantsByKey(history)) {
      const seen = new Map<bigint, number>();
      let highest = -1n;
      let exclusive = -1n;
      for (const { caller, token, maxHolders, at } of grants) {
        const least = maxHolders === 1 ? highest : exclusive;
        const isRepeated = seen.has(token) && !(maxHolders === Infinity && seen.get(token) === Infinity);
        if (token <= least || isRepeated) {
          found.push(`at ${at.toFixed(1)} ms ${caller} got token ${token} of ${key} after token ${least}`);
        }
        seen.set(token, maxHolders);
        if (token > highest) highest = token;
        if (maxHolders === 1) exclusive = token;
      }
    }
    return found;
  },
};
