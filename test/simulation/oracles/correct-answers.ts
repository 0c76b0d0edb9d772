import { filterEvents, type Entry } from '../history.js';
import { type Oracle } from './oracle.js';

/**
 * Contention, loss and "not known" are three different errors, and each has a real cause. A lock that a caller gets is
 * held.
 */
export const correctAnswers: Oracle = {
  name: 'correct answers',
  check(history) {
    const requested = filterEvents(history, 'requested');
    const byCaller = new Map(requested.map((entry) => [entry.caller, entry]));
    const reservationCalls = filterEvents(history, 'reservationRequested');
    const isAlone = ({ caller, at }: Entry<'refused'>): boolean => {
      const { keys } = byCaller.get(caller)!;
      if (reservationCalls.some((call) => call.at <= at && keys.includes(call.key))) return false;
      return !requested.some(
        (other) => other.caller !== caller && other.at <= at && other.keys.some((key) => keys.includes(key)),
      );
    };
    const evicted = new Set(filterEvents(history, 'evicted').map(({ claim }) => claim));
    const evictedWaiters = new Set(filterEvents(history, 'waiterEvicted').map(({ claim }) => claim));
    const evictionReports = [
      ...filterEvents(history, 'responded').filter(
        ({ claim, wasPresent }) => evicted.has(claim) && wasPresent === false,
      ),
      ...filterEvents(history, 'failed').filter(({ claim }) => evictedWaiters.has(claim)),
    ];
    // A call is refused if it learns, before its code begins, that one of its keys was released by force.
    const wasForced = ({ caller, at }: Entry<'refused'>): boolean => {
      const { process, keys, at: from } = byCaller.get(caller)!;
      return evictionReports.some(
        (report) => from <= report.at && report.at <= at && report.process === process && keys.includes(report.key),
      );
    };
    const wrong = filterEvents(history, 'refused').filter((refused) => {
      const { caller, code, suspect, hasConsistentClocks } = refused;
      if (code === 'LOCK_NOT_ACQUIRED' && wasForced(refused)) return false;
      if (code === 'LOCK_NOT_ACQUIRED') return byCaller.get(caller)!.waitMs === Infinity || isAlone(refused);
      return !['LOCK_LOST', 'LOCK_BACKEND'].includes(code) || (suspect && hasConsistentClocks);
    });
    const lost = new Set(filterEvents(history, 'released').flatMap(({ caller, lost }) => (lost ? [caller] : [])));
    // A clock that is set at this very moment makes a lock suspect, but not lost.
    const inDoubt = ({ lostBy, hasConsistentClocks }: Entry<'acquired'>): boolean =>
      lostBy === undefined && !hasConsistentClocks;
    const notHeld = filterEvents(history, 'acquired').filter(
      (given) => !given.held && given.lostBy !== 'closed' && !inDoubt(given),
    );
    return [
      ...wrong.map(({ caller, text }) => `${caller} failed with ${text}`),
      ...filterEvents(history, 'runResolved')
        .filter(({ caller }) => lost.has(caller))
        .map(({ caller }) => `${caller} lost its lock during run(), which did not throw`),
      ...notHeld.map(({ caller, key }) => `${caller} got a lock on ${key} that is not held`),
    ];
  },
};
