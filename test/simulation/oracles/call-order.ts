import { filterEvents, type Entry } from '../history.js';
import { type Oracle } from './oracle.js';

const CALL_TIMEOUT_MS = 5_000;

/**
 * The calls of one claim do not overlap, and after its first withdrawal it is only withdrawn again. Backends rely on
 * that.
 */
export const callOrder: Oracle = {
  name: 'call order',
  check(history) {
    const found: string[] = [];
    const withdrawn = new Set<string>();
    const closed = new Set<string>();
    const pending = new Map<string, Entry<'sent'>>();
    /**
     * The shortest lease that each claim was granted, by an answer or by a notification. The core waits that long for a
     * withdrawal.
     */
    const granted = new Map<string, number>();
    for (const entry of filterEvents(history, 'sent', 'responded', 'notified', 'failed', 'closed')) {
      const { process, at } = entry;
      const when = `at ${at.toFixed(1)} ms`;
      if (entry.event === 'closed') {
        closed.add(process);
        continue;
      }
      const { claim } = entry;
      if ('status' in entry && entry.status?.held) {
        granted.set(claim, Math.min(granted.get(claim) ?? Infinity, entry.status.leaseMs));
      }
      if (entry.event === 'notified') continue;
      const { call, now } = entry;
      if (entry.event !== 'sent') {
        if (pending.get(claim)?.call === call) pending.delete(claim);
        continue;
      }
      if (withdrawn.has(claim) && call !== 'withdraw') found.push(`${when} ${call} of ${claim} after its withdrawal`);
      if (closed.has(process) && call === 'attempt')
        found.push(`${when} ${process} called a backend that it had closed`);
      if (call === 'withdraw') withdrawn.add(claim);
      // A call that was not answered in time counts as lost. For a renewal, that time depends on what was left of the
      // lease, so it is not checked.
      const before = pending.get(claim);
      if (before !== undefined && before.call !== 'renew') {
        const waitedMs = now - before.now;
        const grantedMs = before.call === 'withdraw' ? granted.get(claim) : undefined;
        const tooSoon = waitedMs < Math.min(grantedMs ?? Infinity, entry.leaseMs, CALL_TIMEOUT_MS) - 0.001;
        if (tooSoon)
          found.push(
            `${when} ${call} of ${claim} while its ${before.call} of ${waitedMs.toFixed(1)} ms ago was pending`,
          );
      }
      pending.set(claim, entry);
    }
    return found;
  },
};
