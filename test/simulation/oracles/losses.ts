import { MAX_TIMER_LAG_MS } from '../kernel/machine.js';
import { filterEvents, type Entry } from '../history.js';
import { findDataLossTimes } from './data-loss.js';
import { getLeaseEnd, LeaseTracker, getDriftMargin } from './lease-tracker.js';
import { type Oracle } from './oracle.js';

const ROUNDING_MS = 0.001;
const TOLERANCE_MS = MAX_TIMER_LAG_MS + 0.6;

/**
 * A loss is reported by the end of the lease, even if a call hangs. If the process was paused then, the loss is
 * reported as soon as the process runs. It is reported only for a true reason:
 * - `lease-expired`: no more of the lease is left than the margin for drift.
 * - `not-found`: the store reported it, because the lease had ended, the machine was suspended, or the store forgot.
 * - `max-hold`: the lock had a limit, and was held for that long.
 * - `closed`: its lock manager is closing.
 * - `released`: its caller has released it.
 * - `forced`: its claim was released by force. The store may also report that as `not-found`.
 *
 * Any other reason is false.
 */
export const losses: Oracle = {
  name: 'losses',
  check(history) {
    const forgotten = findDataLossTimes(history);
    const requested = new Map(filterEvents(history, 'requested').map((entry) => [entry.caller, entry]));
    const leases = new LeaseTracker();
    const sleptAt = new Map<string, number>();
    const wokeNow = new Map<string, number>();
    const closing = new Set<string>();
    const released = new Set<string>();
    /** Locks whose loss was reported, by caller and key. */
    const reported = new Set<string>();
    const found: string[] = [];

    const isJustified = ({ caller, process, key, now, reason }: Entry<'lossSignaled'>): boolean => {
      const lease = leases.getLease(caller, key);
      const early = lease !== undefined && getLeaseEnd(lease) - now > getDriftMargin(lease) + ROUNDING_MS;
      switch (reason) {
        case 'lease-expired':
          return !early;
        case 'not-found': {
          if (lease === undefined) return true;
          if (leases.wasEvicted(caller, key)) return lease.gone;
          const slept = (sleptAt.get(process) ?? -1) >= lease.fromAt;
          return lease.gone && (!early || slept || forgotten.some((when) => when >= lease.fromAt));
        }
        case 'max-hold':
          return now >= requested.get(caller)!.now + requested.get(caller)!.maxHoldMs - ROUNDING_MS;
        case 'closed':
          return closing.has(process);
        case 'released':
          return released.has(caller);
        case 'forced':
          return leases.wasEvicted(caller, key);
        default:
          return false;
      }
    };
    const isLate = ({ caller, process, key, now }: Entry<'observed' | 'lossSignaled'>): boolean => {
      const lease = leases.getLease(caller, key);
      if (lease === undefined || released.has(caller) || reported.has(`${caller} ${key}`)) return false;
      return now - Math.max(getLeaseEnd(lease), wokeNow.get(process) ?? 0) > TOLERANCE_MS;
    };

    for (const entry of history) {
      if (entry.event === 'observed' || entry.event === 'lossSignaled') {
        const { caller, key, at } = entry;
        const what = `at ${at.toFixed(1)} ms the loss of ${key}`;
        // `leases` does not have this entry yet, because a loss ends what it knows.
        const isReport = entry.event === 'lossSignaled' && entry.reason === 'lease-expired';
        if ((isReport || (entry.event === 'observed' && !entry.wasSignaled)) && isLate(entry))
          found.push(`${what} was reported to ${caller} too late`);
        if (isReport) reported.add(`${caller} ${key}`);
        if (entry.event === 'observed' && entry.held && entry.wasSignaled)
          found.push(`${what} was reported to ${caller}, but lock.held is true`);
      }
      leases.apply(entry);
      if (entry.event === 'fault' && ['short sleep', 'sleep'].includes(entry.fault))
        sleptAt.set(entry.process!, entry.at);
      if (entry.event === 'woke') wokeNow.set(entry.process, entry.now);
      if (entry.event === 'closing') closing.add(entry.process);
      if (entry.event === 'released') released.add(entry.caller);
      if (entry.event === 'lossSignaled' && !isJustified(entry))
        found.push(`the loss of ${entry.key} was reported to ${entry.caller} without a cause (${entry.reason})`);
    }
    return found;
  },
};
