import { type Entry, filterEvents } from '../history.js';
import { type Oracle } from './oracle.js';

/** A call for three keys gets the first one once, and at most once more after a back-off for each of the others. */
const MAX_GRANTS = 3;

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
    return [...calls].flatMap(([caller, events]) => checkCall(events, runs.has(caller) ? Infinity : MAX_GRANTS));
  },
};

function checkCall(events: readonly Entry<'emitted'>[], maxGrants: number): string[] {
  const found: string[] = [];
  const held = new Set<string>();
  const grants = new Map<string, number>();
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
    } else {
      held.add(key);
      grants.set(key, (grants.get(key) ?? 0) + 1);
    }
  }
  for (const [key, count] of grants)
    if (count > maxGrants) found.push(`${events[0]?.caller} got ${key} ${count} times`);
  return found;
}
