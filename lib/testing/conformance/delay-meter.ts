import type { TimerHandle, Clock } from '../../core/clock.js';

const CHECK_INTERVAL_MS = 25;

/**
 * Measures the longest delay during a case. A delay is either a pause of this process or the duration of a call to the
 * backend.
 */
export class DelayMeter {
  longestMs = 0;
  private timer: TimerHandle | undefined;

  constructor(private readonly clock: Clock) {}

  /** Records the time since `startedAt` as a delay. */
  recordSince(startedAt: number): void {
    this.longestMs = Math.max(this.longestMs, this.clock.now() - startedAt);
  }

  /** Runs `work`, and meanwhile detects pauses of this process by measuring how late a periodic timer fires. */
  async recordPausesDuring(work: () => Promise<void>): Promise<void> {
    let dueAt = 0;
    const scheduleCheck = (): void => {
      dueAt = this.clock.now() + CHECK_INTERVAL_MS;
      this.timer = this.clock.setTimeout(() => {
        this.recordSince(dueAt);
        scheduleCheck();
      }, CHECK_INTERVAL_MS);
    };
    scheduleCheck();
    try {
      await work();
    } finally {
      this.timer?.cancel();
      this.recordSince(dueAt);
    }
  }
}
