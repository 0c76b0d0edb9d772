import { Injectable, Logger } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-locked';

@Injectable()
export class ImportsService {
  private readonly logger = new Logger(ImportsService.name);

  @Cron(CronExpression.EVERY_MINUTE)
  @OnOneInstance()
  @WithoutOverlapping()
  async importOrders() {
    this.logger.log('Importing orders');
    // The delay stands for an import that takes longer than a minute.
    await new Promise((resolve) => setTimeout(resolve, 90_000));
  }
}
