import type { Clock } from '../../../utils/clock.js';

/** Failed requests belong to one outage if they are at most this far apart. A job retries at least once a second. */
const MAX_GAP_MS = 2_000;
/** Older outages are forgotten. */
const MAX_OUTAGES = 16;

/**
 * Remembers when the backend has failed the requests of the jobs of one lock service. The jobs share it, because a job
 * that waits for its turn sends no request of its own. All times are by the wall clock.
 */
export class OutageLog {
  /** The newest outage is first. */
  private outages: readonly { readonly from: number; readonly until: number }[] = [];

  constructor(private readonly clock: Pick<Clock, 'wall'>) {}

  /** Records that a request which was sent at `sentAt` has just failed. */
  recordFailure(sentAt: number): void {
    const until = this.clock.wall();
    const continued = this.outages.filter((outage) => sentAt <= outage.until + MAX_GAP_MS && outage.from <= until);
    const from = Math.min(sentAt, ...continued.map((outage) => outage.from));
    const older = this.outages.filter((outage) => outage.until + MAX_GAP_MS < sentAt);
    this.outages = [{ from, until }, ...older].slice(0, MAX_OUTAGES);
  }

  /** Returns for how many milliseconds since `time` the backend has failed. */
  getOutageMs(time: number): number {
    return this.outages.reduce((total, { from, until }) => total + Math.max(0, until - Math.max(from, time)), 0);
  }
}
