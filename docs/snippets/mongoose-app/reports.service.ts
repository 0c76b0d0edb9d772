import { Injectable, Logger } from '@nestjs/common';
import { InjectModel } from '@nestjs/mongoose';
import { Cron } from '@nestjs/schedule';
import type { Model } from 'mongoose';
import { OnOneInstance } from 'nestjs-locked';
import { Wallet } from './wallet.schema.js';

@Injectable()
export class ReportsService {
  private readonly logger = new Logger(ReportsService.name);

  constructor(@InjectModel(Wallet.name) private readonly wallets: Model<Wallet>) {}

  @Cron('*/5 * * * * *')
  @OnOneInstance()
  async countWallets(): Promise<void> {
    this.logger.log(`Wallets: ${await this.wallets.countDocuments()}`);
  }
}
