import { type Entry, filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/** A lease is renewed after a third of its time, so more than this part is left at the close. */
const MIN_REMAINING_LEASE_RATIO = 1 / 2;
/** Allows for the drift of the clock that measures `maxHoldMs`. */
const DRIFT_RATIO = 0.05;

/**
 * P0: without faults, bodies overlap only as their modes allow, whatever their locks and signals say. A body counts from
 * its own start to its own end, unless it outlasts its `maxHoldMs`, or its lease after the close.
 */
export const runningCode: Oracle = {
  name: 'running code',
  check(history) {
    const [deploying] = filterEvents(history, 'deploying');
    if (deploying === undefined) return [];
    const requested = new Map(filterEvents(history, 'requested').map((entry) => [entry.caller, entry]));
    const closedAt = new Map(filterEvents(history, 'closed').map(({ process, at }) => [process, at]));
    const getProtectionEnd = ({ caller, process, at }: Entry<'acquired'>): number =>
      Math.min(
        at + requested.get(caller)!.maxHoldMs * (1 - DRIFT_RATIO),
        (closedAt.get(process) ?? Infinity) + deploying.leaseMs * MIN_REMAINING_LEASE_RATIO,
      );
    const found: string[] = [];
    let running: Entry<'acquired'>[] = [];
    for (const entry of filterEvents(history, 'acquired', 'released')) {
      if (entry.event === 'released') {
        running = running.filter(({ caller }) => caller !== entry.caller);
        continue;
      }
      running.push(entry);
      const bodies = running.filter((body) => body.key === entry.key && entry.at < getProtectionEnd(body));
      if (bodies.every(({ maxHolders }) => maxHolders >= bodies.length)) continue;
      const names = bodies.map(({ caller, process }) => `${caller} of ${process}`);
      found.push(`at ${entry.at.toFixed(1)} ms ${names.join(' and ')} run at the same time under ${entry.key}`);
    }
    return found;
  },
};
