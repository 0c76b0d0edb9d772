import { OrderArchive } from './orders.js';
// #region import
import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { currentTick, OnOneInstance } from 'nestjs-locked';

const HOUR = 3_600_000;

@Injectable()
export class NightlyImport {
  constructor(private readonly orders: OrderArchive) {}

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @OnOneInstance({ catchUpMs: 12 * HOUR, crashRetries: 2 })
  async importYesterday(): Promise<void> {
    const plannedAt = currentTick() ?? new Date(); // undefined if your code calls the method
    const day = new Date(plannedAt.getTime() - 24 * HOUR).toISOString().slice(0, 10);
    await this.orders.replaceDay(day); // a second run for the same day must do no harm
  }
}
// #endregion
