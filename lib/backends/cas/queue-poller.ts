import type { TimerHandle } from '../../utils/clock.js';
import type { CasContext } from './cas-context.interface.js';
import type { Version } from './cas-store.interface.js';
import { PollSchedule } from './poll-schedule.js';
import { decodeFirstClaim } from './queue-codec.js';
import { countStillAhead } from './wakeup-filter.js';

/**
 * Tells a waiting claim that gets no notifications when to make its next attempt, which reads the whole queue. While
 * other waiters are ahead of an exclusive claim, the poller reads only the head of the queue instead, if the store can
 * do that. The head is a hint for the timing, and never grants or refuses a claim.
 */
export class QueuePoller {
  private readonly schedule: PollSchedule;
  /** The timer of the next poll. It stays set while that poll waits for its response. */
  private timer: TimerHandle | undefined;

  constructor(
    private readonly context: CasContext,
    private readonly key: string,
    private readonly requestAttempt: () => void,
  ) {
    this.schedule = new PollSchedule(context.clock, context.random);
  }

  /**
   * Polls until it has requested an attempt, or until `stop` is called.
   *
   * @param departures How many claims must leave before the claim is granted.
   * @param sequencesAhead The sequences of those claims, if the head of the queue can be polled.
   */
  start(departures: number, sequencesAhead: readonly Version[] | undefined): void {
    const { clock, writer } = this.context;
    this.stop();
    const delayMs = Math.max(1, this.schedule.getNextDelayMs(departures, writer.minRoundTripMs));
    this.timer = clock.setTimeout(() => {
      if (sequencesAhead === undefined || departures === 1) this.requestAttempt();
      else void this.pollHead(sequencesAhead);
    }, delayMs);
    // This timer need not keep the process alive, because the waiting caller's timer does that.
    this.timer.unref();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private async pollHead(sequencesAhead: readonly Version[]): Promise<void> {
    const { context, key, timer } = this;
    // A failure leads to an attempt, which reports an outage to the caller.
    const head = await context.scheduler.readHead(key).catch(() => undefined);
    if (this.timer !== timer) return;
    const first = head && decodeFirstClaim(head);
    const departures = first === undefined ? 0 : countStillAhead(sequencesAhead, first);
    if (departures === 0) this.requestAttempt();
    else this.start(departures, sequencesAhead);
  }
}
