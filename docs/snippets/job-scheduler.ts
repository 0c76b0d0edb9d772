import { Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Interval } from '@nestjs/schedule';
import { JobScheduler } from 'nestjs-locked';

// #region job-scheduler
@Injectable()
export class ReportsService implements OnApplicationBootstrap {
  constructor(
    private readonly jobs: JobScheduler,
    private readonly config: ConfigService,
  ) {}

  async onApplicationBootstrap(): Promise<void> {
    const cron = this.config.getOrThrow<string>('REPORT_CRON');
    await this.jobs.set('report', { cron, timeZone: 'Europe/Berlin' }, () => this.send());
  }

  async send(): Promise<void> {
    // one replica sends the report
  }
}
// #endregion

export abstract class BackupsRepository {
  abstract findAll(): Promise<{ database: string; cron: string }[]>;
  abstract backUp(database: string): Promise<void>;
}

@Injectable()
export class BackupsService {
  constructor(
    private readonly jobs: JobScheduler,
    private readonly backups: BackupsRepository,
  ) {}

  // #region synchronize
  @Interval(10_000)
  async synchronizeJobs(): Promise<void> {
    const obsolete = new Set(this.jobs.list().filter((name) => name.startsWith('backup:')));
    for (const { database, cron } of await this.backups.findAll()) {
      obsolete.delete(`backup:${database}`);
      await this.jobs.set(`backup:${database}`, { cron }, () => this.backups.backUp(database));
    }
    for (const name of obsolete) await this.jobs.remove(name);
  }
  // #endregion
}
