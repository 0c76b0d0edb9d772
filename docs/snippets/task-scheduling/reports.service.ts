import { Injectable, Logger } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { currentTick, OnOneInstance } from 'nestjs-locked';

@Injectable()
export class ReportsService {
  private readonly logger = new Logger(ReportsService.name);

  @Cron(CronExpression.EVERY_5_SECONDS)
  @OnOneInstance()
  async sendReport() {
    this.logger.log(`Sending the report for ${currentTick()?.toISOString()}`);
  }
}
