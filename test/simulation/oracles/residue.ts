import { type Oracle } from './oracle.js';

/**
 * Once no caller needs a key, nothing is left of any caller. Only the timer of a pending call may stay: of a renewal
 * during which the lock was released. The liveness oracle reports calls that got no answer.
 */
export const residue: Oracle = {
  name: 'residue',
  check(history) {
    // Undefined until the faults are over, because before that some calls never get an answer.
    let pending: Map<string, number> | undefined;
    const found: string[] = [];
    for (const entry of history) {
      if (entry.event === 'unsettled' || entry.event === 'unexpectedError') return [];
      if (entry.event === 'healed') pending = new Map();
      if (entry.event === 'sent') pending?.set(entry.process, (pending.get(entry.process) ?? 0) + 1);
      if (entry.event === 'responded' || entry.event === 'failed') {
        pending?.set(entry.process, (pending.get(entry.process) ?? 0) - 1);
      }
      if (entry.event !== 'leftover') continue;
      const { where, what, count } = entry;
      const expected = what === 'timers' ? Math.max(0, pending?.get(where) ?? 0) : 0;
      if (count > expected) found.push(`${count} ${what} left in ${where}`);
    }
    return found;
  },
};
