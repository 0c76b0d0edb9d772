import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
// #region cron
import { OnOneInstance } from 'nestjs-locked';

@Injectable()
export class Reports {
  @Cron('0 6 * * *')
  @OnOneInstance()
  async sendDailyReport(): Promise<void> {
    // one replica sends it
  }
}
// #endregion
