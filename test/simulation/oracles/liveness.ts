import { filterEvents, type Entry } from '../history.js';
import { type Oracle } from './oracle.js';

/** Timeout of one call. `waitMs` may end during a call, and then another call has to find out its outcome. */
const CALL_TIMEOUT_MS = 5_000;
/** Most messages to the store and back for three keys, one after another, each with conflicts, and some in reserve. */
const ROUND_TRIPS = 80;
const TOLERANCE_MS = 400;
/** Allows for late timers and for clock drift. */
const TIMING_SLACK = 1.06;

/** Every caller gets an answer in time. After the faults, every caller that waits without a limit gets its lock. */
export const liveness: Oracle = {
  name: 'liveness',
  check(history) {
    const found = filterEvents(history, 'unsettled', 'unexpectedError').map((entry) =>
      entry.event === 'unexpectedError' ? entry.text : `${entry.caller} has not settled`,
    );
    const requested = new Map(filterEvents(history, 'requested').map((entry) => [entry.caller, entry]));
    const frozen = findWakeTimes(history);
    const [calmed] = filterEvents(history, 'stabilized');
    const calmMs = calmed === undefined ? Infinity : getLongestWait(history, calmed.at);
    const latency = new Map(filterEvents(history, 'started').map(({ process, latencyMs }) => [process, latencyMs]));
    for (const { caller, at, ...rest } of findFirstOutcomes(history)) {
      const { waitMs, calm, process, at: from } = requested.get(caller)!;
      const lateMs =
        at - from - (waitMs === Infinity && from >= (calmed?.at ?? Infinity) ? calmMs : TIMING_SLACK * waitMs);
      const ran = !(frozen.get(process) ?? []).some((when) => when >= from && when <= at);
      if (ran && lateMs > (calm ? TOLERANCE_MS + ROUND_TRIPS * latency.get(process)! : 2 * CALL_TIMEOUT_MS)) {
        found.push(`${caller} got its answer ${lateMs.toFixed(1)} ms too late`);
      }
      if (rest.event === 'aborted' && ran && rest.lateMs > 0) {
        found.push(`${caller} was notified of its abort ${rest.lateMs.toFixed(1)} ms late`);
      }
    }
    return [...found, ...findLateReservationCalls(history, frozen)];
  },
};

/** A call that reserves, extends or releases keys ends within its timeout, unless its process was paused. */
function findLateReservationCalls(history: readonly Entry[], frozen: ReadonlyMap<string, number[]>): string[] {
  const answeredAt = new Map(filterEvents(history, 'reservationAnswered').map(({ caller, at }) => [caller, at]));
  return filterEvents(history, 'reservationRequested').flatMap(({ caller, process, key, at: from, timeoutMs }) => {
    const at = answeredAt.get(caller) ?? from;
    const lateMs = at - from - TIMING_SLACK * timeoutMs;
    const ran = !(frozen.get(process) ?? []).some((when) => when >= from && when <= at);
    return ran && lateMs > TOLERANCE_MS ? [`${caller} got its answer for ${key} ${lateMs.toFixed(1)} ms too late`] : [];
  });
}

/**
 * Returns how long a caller may have to wait if it asks after this time, when no more faults happen: until all others
 * have held their locks one after another, with a short hand-off each. Infinity if a notification was lost, because
 * then waiters have to ask again.
 */
function getLongestWait(history: readonly Entry[], since: number): number {
  const later = history.filter(({ at }) => at >= since);
  if (filterEvents(later, 'fault').some(({ fault }) => fault === 'message lost')) return Infinity;
  const acquiredAt = new Map(filterEvents(later, 'acquired').map(({ caller, at }) => [caller, at]));
  const held = filterEvents(later, 'released').map(
    ({ caller, at }) => at - (acquiredAt.get(caller) ?? since) + TOLERANCE_MS,
  );
  return held.reduce((sum, ms) => sum + ms, 0);
}

/** Returns the first answer that each caller got. */
function findFirstOutcomes(history: readonly Entry[]): Entry<'acquired' | 'refused' | 'aborted'>[] {
  const seen = new Set<string>();
  return filterEvents(history, 'acquired', 'refused', 'aborted').filter(({ caller }) => {
    if (seen.has(caller)) return false;
    seen.add(caller);
    return true;
  });
}

function findWakeTimes(history: readonly Entry[]): Map<string, number[]> {
  const times = new Map<string, number[]>();
  for (const { process, at } of filterEvents(history, 'woke')) times.set(process, [...(times.get(process) ?? []), at]);
  return times;
}
