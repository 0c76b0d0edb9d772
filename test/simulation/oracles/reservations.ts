import { filterEvents, type Entry, type ReservationOutcome } from '../history.js';
import { findDataLossTimes } from './data-loss.js';
import { type Oracle } from './oracle.js';

/** Redis counts in whole milliseconds. */
const ROUNDING_MS = 1;

/**
 * A call with its answer, for one of its keys. It takes effect between `sentAt` and `answeredAt`, or at any later time
 * if it failed.
 */
interface Call {
  readonly request: Entry<'reservationRequested'>;
  readonly outcome: ReservationOutcome;
  readonly sentAt: number;
  /** Infinity if the call got no answer. */
  readonly answeredAt: number;
  /** The reservation that the call returned, or else the one that its handle names. */
  readonly owner: string;
  readonly token: bigint | undefined;
}

/** A caller read `lock.held` as true. */
interface HeldLock {
  readonly caller: string;
  readonly key: string;
  readonly token: bigint;
  /** Whether the caller runs under a reservation of this key. That is not so for its `additionalKeys`. */
  readonly isRun: boolean;
  readonly requestedAt: number;
  readonly at: number;
}

/** The reservation that `proof` returned exists between `from` and `until`, unless data was lost after `since`. */
interface ReservedPeriod {
  readonly proof: Call;
  readonly since: number;
  readonly from: number;
  readonly until: number;
}

/** The calls and the locks of one key. */
interface KeyHistory {
  readonly calls: readonly Call[];
  readonly locks: readonly HeldLock[];
  /** Returns whether the store forgot grants between these times. */
  readonly isExcused: (from: number, until: number) => boolean;
}

/**
 * A reservation keeps its key until it expires or its owner ends it, and no longer. Meanwhile its owner finds it, and
 * nobody else gets the key. Its token is in order with those of the locks. None of this is promised across a loss of
 * data in the store.
 */
export const reservations: Oracle = {
  name: 'reservations',
  check(history) {
    const allCalls = findCalls(history);
    if (allCalls.length === 0) return [];
    const allLocks = findHeldLocks(history, allCalls);
    const forgotten = findDataLossTimes(history);
    const isExcused = (from: number, until: number): boolean => forgotten.some((when) => from <= when && when <= until);
    const violations = [...new Set(allCalls.map(({ request }) => request.key))].flatMap((key) => {
      const calls = allCalls.filter(({ request }) => request.key === key);
      const keyHistory = { calls, locks: allLocks.filter((lock) => lock.key === key), isExcused };
      return [checkIdentity, checkExclusion, checkEnd, checkTokens].flatMap((check) => check(keyHistory));
    });
    return [...violations, ...checkRunKeys(history, allCalls)];
  },
};

/** A run has a lock and a token for each of its keys, so that the oracles for locks judge all of them. */
function checkRunKeys(history: readonly Entry[], calls: readonly Call[]): string[] {
  const started = new Set(withOutcome(calls, 'started').map(({ request }) => request.caller));
  const acquired = new Set(filterEvents(history, 'acquired').map(({ caller, key }) => `${caller} ${key}`));
  return filterEvents(history, 'requested')
    .filter(({ caller }) => started.has(caller))
    .flatMap(({ caller, keys }) =>
      keys.filter((key) => !acquired.has(`${caller} ${key}`)).map((key) => `${caller} runs without a lock on ${key}`),
    );
}

/** A call returns only the reservation that it names. */
function checkIdentity({ calls }: KeyHistory): string[] {
  return calls
    .filter(({ request, owner, token }) => owner !== request.owner || token !== (request.token ?? token))
    .map((call) => `${describe(call)} returned another reservation, of ${call.owner}`);
}

/** Until the earliest time at which a reservation can end, only its owner succeeds, and no ordinary lock is held. */
function checkExclusion({ calls, locks, isExcused }: KeyHistory): string[] {
  return [...findKnownPeriods(calls), ...findConfirmedPeriods(calls)].flatMap(({ proof, since, from, until }) => {
    const promise = `although ${describe(proof)} keeps the key until ${until.toFixed(1)} ms`;
    const wrongCalls = calls
      .filter(({ sentAt, answeredAt }) => from < sentAt && answeredAt < until && !isExcused(since, answeredAt))
      .filter((call) => call.outcome !== 'failed' && isAbout(call, proof) === (call.outcome === 'refused'));
    const wrongLocks = locks.filter(
      ({ isRun, requestedAt, at }) => !isRun && from < at && at < until && !isExcused(Math.min(since, requestedAt), at),
    );
    return [
      ...wrongCalls.map((call) => `${describe(call)} ended as "${call.outcome}", ${promise}`),
      ...wrongLocks.map(({ caller, key, at }) => `at ${at.toFixed(1)} ms ${caller} holds ${key}, ${promise}`),
    ];
  });
}

/** Returns the periods that follow from the calls that are known to have set an expiry. */
function findKnownPeriods(calls: readonly Call[]): ReservedPeriod[] {
  return withOutcome(calls, 'created', 'extended').flatMap((setter) => {
    const confirmations = withOutcome(calls, 'confirmed').filter(({ token }) => token === setter.token);
    return [setter, ...confirmations].map((latest) => ({
      proof: setter,
      since: Math.min(setter.sentAt, latest.sentAt),
      from: Math.max(setter.answeredAt, latest.answeredAt),
      until: getEarliestEnd(calls, setter, Math.max(setter.sentAt, latest.sentAt)),
    }));
  });
}

/**
 * Returns the periods that follow from a confirmation alone, for example of a reservation that a refused cart has
 * created. Any earlier request of the owner may have set the expiry. The undo of a cart is no reason for an end.
 */
function findConfirmedPeriods(calls: readonly Call[]): ReservedPeriod[] {
  return withOutcome(calls, 'confirmed').map((proof) => {
    const setters = calls.filter(
      ({ request, owner, sentAt }) => request.ttlMs > 0 && owner === proof.owner && sentAt <= proof.answeredAt,
    );
    return {
      proof,
      since: Math.min(...setters.map(({ sentAt }) => sentAt)),
      from: proof.answeredAt,
      until: Math.min(
        getEarliestEnd(calls, proof, proof.sentAt),
        ...setters.map(({ sentAt, request }) => sentAt + request.ttlMs - ROUNDING_MS),
      ),
    };
  });
}

/**
 * Returns the earliest end of the reservation whose expiry `setter` set. A call that was over before `setter` was sent
 * cannot shorten it, even if its request is still under way. The same holds for a release that was over before
 * `confirmedAt`, when a call was sent that still found the reservation.
 */
function getEarliestEnd(calls: readonly Call[], setter: Call, confirmedAt: number): number {
  const changes = calls.filter((call) => {
    if (!isAbout(call, setter)) return false;
    if (call.request.call === 'extend') return call.answeredAt >= setter.sentAt;
    return call.request.call === 'release' && call.outcome !== 'refused' && call.answeredAt >= confirmedAt;
  });
  return Math.min(...[setter, ...changes].map(({ sentAt, request }) => sentAt + request.ttlMs)) - ROUNDING_MS;
}

/** No call finds a reservation after its release, or after the latest time at which it can expire. */
function checkEnd({ calls, isExcused }: KeyHistory): string[] {
  return withOutcome(calls, 'created').flatMap((creation) => {
    const later = withOutcome(calls, 'confirmed', 'extended', 'released', 'started').filter(
      ({ token }) => token === creation.token,
    );
    const releasedAt = Math.min(...withOutcome(later, 'released').map(({ answeredAt }) => answeredAt));
    const extensions = calls.filter((call) => call.request.call === 'extend' && isAbout(call, creation));
    return later
      .filter((call) => {
        const setters = [creation, ...extensions.filter((each) => each !== call && each.sentAt <= call.answeredAt)];
        const endedAt = Math.min(releasedAt, Math.max(...setters.map(getLatestEnd)));
        return call.sentAt > endedAt && !isExcused(creation.sentAt, call.answeredAt);
      })
      .map((call) => `${describe(call)} ended as "${call.outcome}" after the end of ${describe(creation)}`);
  });
}

function getLatestEnd({ outcome, answeredAt, request }: Call): number {
  return outcome === 'failed' ? Infinity : answeredAt + request.ttlMs + request.maxLateMs + ROUNDING_MS;
}

/** The token of a reservation is above those of earlier locks and reservations, and below those of later locks. */
function checkTokens({ calls, locks, isExcused }: KeyHistory): string[] {
  const creations = withOutcome(calls, 'created');
  return creations.flatMap((creation) => {
    const { token = 0n, sentAt, answeredAt } = creation;
    const wrongLocks = locks
      .filter((lock) => (lock.at < sentAt && lock.token >= token) || (lock.at > answeredAt && lock.token <= token))
      .filter(({ requestedAt, at }) => !isExcused(Math.min(requestedAt, sentAt), Math.max(at, answeredAt)));
    const wrongCreations = creations
      .filter((earlier) => earlier.answeredAt < sentAt && (earlier.token ?? 0n) >= token)
      .filter((earlier) => !isExcused(earlier.sentAt, answeredAt));
    return [...wrongLocks, ...wrongCreations.map(({ request }) => request)].map(
      ({ caller }) => `the token of ${describe(creation)} is out of order with that of ${caller}`,
    );
  });
}

/** Returns whether a call names the reservation that `other` returned, or could have. */
function isAbout({ owner, token }: Call, other: Call): boolean {
  return owner === other.owner && (token === undefined || token === other.token);
}

function withOutcome(calls: readonly Call[], ...outcomes: readonly ReservationOutcome[]): Call[] {
  return calls.filter(({ outcome }) => outcomes.includes(outcome));
}

function describe({ request: { call, key, owner, caller, at } }: Call): string {
  return `the ${call} of ${key} for ${owner} (${caller} at ${at.toFixed(1)} ms)`;
}

function findCalls(history: readonly Entry[]): Call[] {
  const answers = new Map(
    filterEvents(history, 'reservationAnswered').map((entry) => [`${entry.caller} ${entry.key}`, entry]),
  );
  return filterEvents(history, 'reservationRequested').map((request) => {
    const answer = answers.get(`${request.caller} ${request.key}`);
    return {
      request,
      outcome: answer?.outcome ?? 'failed',
      sentAt: request.at,
      answeredAt: answer?.at ?? Infinity,
      owner: answer?.owner ?? request.owner,
      token: answer?.token ?? request.token,
    };
  });
}

function findHeldLocks(history: readonly Entry[], calls: readonly Call[]): HeldLock[] {
  const runs = new Set(calls.map(({ request }) => `${request.caller} ${request.key}`));
  const requestedAt = new Map(filterEvents(history, 'requested').map(({ caller, at }) => [caller, at]));
  const tokens = new Map(
    filterEvents(history, 'acquired').map(({ caller, key, token }) => [`${caller} ${key}`, token]),
  );
  return filterEvents(history, 'acquired', 'observed').flatMap(({ caller, key, at, held }) => {
    if (!held) return [];
    const token = tokens.get(`${caller} ${key}`)!;
    return [{ caller, key, at, token, isRun: runs.has(`${caller} ${key}`), requestedAt: requestedAt.get(caller)! }];
  });
}
