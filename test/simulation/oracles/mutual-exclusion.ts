import { type Entry } from '../history.js';
import { findDataLossTimes } from './data-loss.js';
import { LeaseTracker } from './lease-tracker.js';
import { type Oracle } from './oracle.js';

type Observation = Entry<'observed'>;

/**
 * P1: two callers read `lock.held` as true at one instant only if their modes allow it. There is one exception: if the
 * store forgot a grant or released it by force, its holder reads true until the next renewal.
 */
export const mutualExclusion: Oracle = {
  name: 'mutual exclusion',
  check(history) {
    const forgotten = findDataLossTimes(history);
    const leases = new LeaseTracker();
    const found: string[] = [];
    // The latest reading of each caller in this step, without callers that have released meanwhile.
    const observations = new Map<string, Observation>();
    let step = -1;

    const isExcused = ({ caller, key, at }: Observation): boolean => {
      const lease = leases.getLease(caller, key);
      return lease !== undefined && !lease.gone && forgotten.some((when) => lease.fromAt <= when && when <= at);
    };
    const isUnawareOfEviction = ({ caller, key }: Observation): boolean =>
      leases.wasEvicted(caller, key) && !leases.getLease(caller, key)!.gone;
    const check = (): void => {
      const held = [...observations.values()].filter((each) => each.held && !isUnawareOfEviction(each));
      for (const [key, holders] of groupByKey(held)) {
        if (holders.every(({ maxHolders }) => maxHolders >= holders.length) || holders.some(isExcused)) continue;
        const names = holders.map(
          ({ caller, process, maxHolders }) => `${caller} of ${process} (maxHolders ${maxHolders})`,
        );
        found.push(`at ${holders[0]!.at.toFixed(1)} ms ${key} is held at the same time by ${names.join(' and ')}`);
      }
      observations.clear();
    };

    for (const entry of history) {
      if (entry.step !== step) check();
      step = entry.step;
      leases.apply(entry);
      if (entry.event === 'observed') observations.set(`${entry.caller} ${entry.key}`, entry);
      if (entry.event === 'released') {
        for (const [id, { caller }] of observations) if (caller === entry.caller) observations.delete(id);
      }
    }
    check();
    return found;
  },
};

function groupByKey(observations: readonly Observation[]): Map<string, Observation[]> {
  const keys = new Map<string, Observation[]>();
  for (const observation of observations)
    keys.set(observation.key, [...(keys.get(observation.key) ?? []), observation]);
  return keys;
}
