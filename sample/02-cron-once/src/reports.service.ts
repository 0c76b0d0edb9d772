import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-locked';

const TICK = CronExpression.EVERY_10_SECONDS;
const TICK_MS = 10_000;

/** The same job in three variants. Every replica starts all of them, and the clocks of the replicas differ a little. */
@Injectable()
export class ReportsService {
  /** The latest tick at which this replica has run each job. */
  readonly latestRuns: Record<string, string | null> = { everywhere: null, once: null, apart: null };

  /** Runs in every replica, at every tick. */
  @Cron(TICK)
  everywhere(): void {
    this.report('everywhere');
  }

  /** Runs in one replica, once for each tick, even if the clocks differ by seconds. */
  @Cron(TICK)
  @OnOneInstance()
  async once(): Promise<void> {
    this.report('once');
  }

  /**
   * Never runs twice at the same time. But if the clock of a replica is late, it runs the job again when the first
   * replica has finished.
   */
  @Cron(TICK)
  @WithoutOverlapping()
  async apart(): Promise<void> {
    this.report('apart');
  }

  private report(job: string): void {
    const tick = new Date(Math.floor(Date.now() / TICK_MS) * TICK_MS).toISOString();
    this.latestRuns[job] = tick;
    console.log(`${job}: the report of ${tick}`);
  }
}
