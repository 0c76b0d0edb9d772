import { type Entry, filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/**
 * A call for several keys cannot deadlock, because it never waits for a key while it holds a later one. It cannot
 * starve, because its back-offs are bounded. A back-off is not reported as a failure.
 */
export const backOffs: Oracle = {
  name: 'back-offs',
  check(history) {
    const calls = new Map<string, Entry<'emitted'>[]>();
    for (const entry of filterEvents(history, 'emitted'))
      calls.set(entry.caller, [...(calls.get(entry.caller) ?? []), entry]);
    // `runWithReservation` starts again for as long as another run uses its reservation.
    const runs = new Set(filterEvents(history, 'reservationRequested').map(({ caller }) => caller));
    return [...calls].flatMap(([caller, events]) => [
      ...checkWaits(events),
      ...(runs.has(caller) ? [] : checkGrants(events)),
    ]);
  },
};

function checkWaits(events: readonly Entry<'emitted'>[]): string[] {
  const found: string[] = [];
  const held = new Set<string>();
  let hasFailed = false;
  for (const { caller, key, type } of events) {
    if (type === 'released' || type === 'lost') {
      held.delete(key);
      continue;
    }
    if (hasFailed) found.push(`${caller} went on after it had reported a failure`);
    if (type === 'acquire-failed') hasFailed = true;
    else if (type === 'queued') {
      const later = [...held].find((each) => each > key);
      if (later !== undefined) found.push(`${caller} waits for ${key} while it holds ${later}`);
    } else held.add(key);
  }
  return found;
}

/**
 * A call gets a key again for only two reasons. It has backed off, which it does at most once for each later key. Or it
 * has given up its place, because a key of that back-off was busy, and then it never backs off again.
 */
function checkGrants(events: readonly Entry<'emitted'>[]): string[] {
  const found: string[] = [];
  const keys = [...new Set(events.map(({ key }) => key))].toSorted();
  const held = new Set<string>();
  const grants = new Map<string, number>();
  const givenBack = new Set<string>();
  let hasLostPlace = false;
  for (const { caller, key, type } of events) {
    const count = grants.get(key) ?? 0;
    if (type === 'acquired' || type === 'handed-off') {
      const isExplained = count === 0 || (givenBack.delete(key) && count < keys.length);
      if (!isExplained) found.push(`${caller} got ${key} ${count + 1} times`);
      grants.set(key, count + 1);
      held.add(key);
    } else if ((type === 'released' || type === 'lost') && held.has(key)) {
      if (key === keys[0] && !hasLostPlace) held.forEach((each) => givenBack.add(each));
      else if (givenBack.size > 0 && !givenBack.has(key) && count === 1) {
        hasLostPlace = true;
        givenBack.add(key);
      }
      held.delete(key);
    }
  }
  return found;
}
