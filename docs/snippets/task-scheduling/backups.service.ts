import { Injectable, Logger } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { JobScheduler } from 'nestjs-locked';
import { SchedulesRepository } from './schedules.repository.js';

@Injectable()
export class BackupsService {
  private readonly logger = new Logger(BackupsService.name);

  constructor(
    private readonly jobScheduler: JobScheduler,
    private readonly schedules: SchedulesRepository,
  ) {}

  // Every replica must run this method, so it has no @OnOneInstance().
  @Interval(10_000)
  async loadSchedules() {
    const obsolete = new Set(this.jobScheduler.list().filter((k) => k.startsWith('backup:')));
    for (const { tenant, cron } of await this.schedules.findAll()) {
      obsolete.delete(`backup:${tenant}`);
      // One invalid schedule must not keep the others from loading.
      await this.jobScheduler
        .set(`backup:${tenant}`, { cron }, () => this.backUp(tenant))
        .catch((error) => this.logger.error(error));
    }
    for (const key of obsolete) await this.jobScheduler.remove(key);
  }

  async backUp(tenant: string) {
    this.logger.log(`Backing up ${tenant}`);
  }
}
