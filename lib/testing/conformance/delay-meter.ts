import type { TimerHandle, Clock } from '../../core/clock.js';

const CHECK_EVERY_MS = 25;

/** Finds the longest delay during a trial: a pause of this process, or the duration of a call to the backend. */
export class DelayMeter {
  longestMs = 0;
  private alarm: TimerHandle | undefined;

  constructor(private readonly clock: Clock) {}

  /** Records the time since `startedAt` as a delay. */
  recordSince(startedAt: number): void {
    this.longestMs = Math.max(this.longestMs, this.clock.now() - startedAt);
  }

  /** Records how late the timers of this process are while `work` runs. */
  async recordPausesDuring(work: () => Promise<void>): Promise<void> {
    let dueAt = 0;
    const scheduleCheck = (): void => {
      dueAt = this.clock.now() + CHECK_EVERY_MS;
      this.alarm = this.clock.setTimeout(() => {
        this.recordSince(dueAt);
        scheduleCheck();
      }, CHECK_EVERY_MS);
    };
    scheduleCheck();
    try {
      await work();
    } finally {
      this.alarm?.cancel();
      this.recordSince(dueAt);
    }
  }
}
