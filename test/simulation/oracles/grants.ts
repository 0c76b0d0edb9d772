import { type Entry } from '../history.js';
import { findDataLossTimes } from './data-loss.js';

type Grant = Entry<'acquired'>;

/**
 * Returns the locks that were held when their callers got them, by key and in order. It leaves out three kinds:
 * - Locks whose claim was granted before the store forgot grants. Another grant may have overtaken the answer, or the
 *   claim was handed over within its process after another grant.
 * - Locks whose claim first asked before the store forgot grants, and got no answer to that. They know no sequence that
 *   they could give up (ADR 8).
 * - Locks whose claim had been released by force, which its process did not know yet.
 */
export function groupGrantsByKey(history: readonly Entry[]): Map<string, Grant[]> {
  const forgotten = findDataLossTimes(history);
  const requestedAt = new Map<string, number>();
  /** The earliest time at which each claim can have been granted. */
  const grantedAt = new Map<string, number>();
  const responded = new Set<string>();
  const pending = new Set<string>();
  const evicted = new Set<string>();
  const keys = new Map<string, Grant[]>();
  for (const entry of history) {
    if (entry.event === 'requested') requestedAt.set(entry.caller, entry.at);
    if (entry.event === 'evicted') evicted.add(`${entry.key} ${entry.sequence}`);
    if (entry.event === 'failed' && entry.call === 'attempt' && !responded.has(entry.claim)) pending.add(entry.claim);
    if (entry.event === 'responded' && entry.call === 'attempt') {
      responded.add(entry.claim);
      const { status, key, claim, sentAt } = entry;
      if (status?.held && !pending.has(claim)) noteGrant(key, status.sequence, sentAt);
    }
    if (entry.event !== 'acquired' || !entry.held) continue;
    const sequence = entry.token >> 10n;
    if (evicted.has(`${entry.key} ${sequence}`)) continue;
    noteGrant(entry.key, sequence, requestedAt.get(entry.caller)!);
    if (forgotten.some((when) => grantedAt.get(`${entry.key} ${sequence}`)! <= when && when <= entry.at)) continue;
    keys.set(entry.key, [...(keys.get(entry.key) ?? []), entry]);
  }
  return keys;

  function noteGrant(key: string, sequence: bigint, at: number): void {
    const claim = `${key} ${sequence}`;
    if (!grantedAt.has(claim)) grantedAt.set(claim, at);
  }
}
