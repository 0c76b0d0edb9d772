import { type Entry, filterEvents } from '../history.js';
import { MAX_TIMER_LAG_MS } from '../kernel/machine.js';
import { LeaseTracker } from './lease-tracker.js';
import { type Oracle } from './oracle.js';

const TOLERANCE_MS = MAX_TIMER_LAG_MS + 1;

/** A running body on one of its keys. */
interface Body extends Entry<'acquired'> {
  readonly claim: string | undefined;
  /**
   * When its `maxHoldMs` is over, by the monotonic clock of its process. That time begins between the grant and the
   * start of the body, which may first wait for a renewal.
   */
  readonly holdUntil: { readonly earliest: number; readonly latest: number };
}

/**
 * On Redis, a key that the server still has stays with its running body:
 * - A lapsed claim is renewed at least once per lease, and is not withdrawn, until its bodies have ended or outlasted
 *   their `maxHoldMs`, the lock manager closes, or the server reports that the claim is gone.
 * - Without such a body, as after `acquire`, or after the close, a lapsed claim is not renewed.
 * - No renewal brings back a claim that has expired or was released by force.
 *
 * The last rule reads the data of the server. The others read what a process sends, because faults decide what arrives.
 * `losses` checks that the signal still aborts, and `correctAnswers` that the call still fails.
 */
export const lateRenewals: Oracle = {
  name: 'late renewals',
  check(history) {
    if (filterEvents(history, 'started')[0]?.backend !== 'redis') return [];
    const revivals = filterEvents(history, 'renewalExecuted')
      .filter(({ wasAlive, isAlive }) => isAlive && !wasAlive)
      .map(({ at, claim }) => `at ${at.toFixed(1)} ms a renewal brought back ${claim}`);
    return [...revivals, ...checkLapsedClaims(history)];
  },
};

function checkLapsedClaims(history: readonly Entry[]): string[] {
  const requested = new Map(filterEvents(history, 'requested').map((entry) => [entry.caller, entry]));
  const leases = new LeaseTracker();
  const stages = new Map<string, 'closing' | 'closed'>();
  const wokeNow = new Map<string, number>();
  /** The lapsed claims, each with the time of its lapse or of its latest renewal since. */
  const lapsed = new Map<string, number>();
  const lastBodyEndStep = new Map<string | undefined, number>();
  const found: string[] = [];
  let bodies: Body[] = [];

  /** Returns for how long a process has been running without a pause since the monotonic time `since`. */
  const getAwakeMs = ({ process, now }: Entry<'sent' | 'observed'>, since: number): number =>
    now - Math.max(since, wokeNow.get(process) ?? 0);
  const isAbandoned = ({ caller, key, process, holdUntil }: Body, entry: Entry<'sent' | 'observed'>): boolean => {
    const { claim, gone, leaseMs } = leases.getLease(caller, key)!;
    if (gone || stages.has(process) || entry.now >= holdUntil.earliest - TOLERANCE_MS) return false;
    return (entry.event === 'sent' && entry.call === 'withdraw') || getAwakeMs(entry, lapsed.get(claim)!) > leaseMs;
  };

  for (const entry of history) {
    leases.apply(entry);
    if (entry.event === 'woke') wokeNow.set(entry.process, entry.now);
    if (entry.event === 'closing' || entry.event === 'closed') stages.set(entry.process, entry.event);
    if (entry.event === 'released') {
      for (const { caller, claim } of bodies) if (caller === entry.caller) lastBodyEndStep.set(claim, entry.step);
      bodies = bodies.filter(({ caller }) => caller !== entry.caller);
    }
    if (entry.event === 'acquired') {
      const { hasBody, maxHoldMs, now: requestedAt } = requested.get(entry.caller)!;
      const claim = leases.getLease(entry.caller, entry.key)?.claim;
      const holdUntil = { earliest: requestedAt + entry.waitedMs + maxHoldMs, latest: entry.now + maxHoldMs };
      if (hasBody) bodies.push({ ...entry, claim, holdUntil });
    }
    if (entry.event === 'lossSignaled' && entry.reason === 'lease-expired') {
      const claim = leases.getLease(entry.caller, entry.key)?.claim;
      if (claim !== undefined) lapsed.set(claim, entry.now);
    }
    if (entry.event !== 'sent' && entry.event !== 'observed') continue;
    const claim = entry.event === 'sent' ? entry.claim : leases.getLease(entry.caller, entry.key)?.claim;
    if (claim === undefined || !lapsed.has(claim)) continue;
    const what = `at ${entry.at.toFixed(1)} ms the lapsed claim ${claim}`;
    const running = bodies.filter((body) => body.claim === claim);
    if (running.some((body) => isAbandoned(body, entry))) found.push(`${what} was not kept for its running body`);
    if (entry.event !== 'sent' || entry.call !== 'renew') continue;
    lapsed.set(claim, entry.now);
    if (stages.get(entry.process) === 'closed') found.push(`${what} was renewed after the close`);
    // A renewal that is due at the very end of a body may precede the release.
    if (lastBodyEndStep.get(claim) === entry.step) continue;
    if (running.every(({ holdUntil }) => getAwakeMs(entry, holdUntil.latest) > TOLERANCE_MS))
      found.push(`${what} was renewed although no body may keep it`);
  }
  return found;
}
