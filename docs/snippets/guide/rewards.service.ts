import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

@Injectable()
export class RewardsService {
  constructor(
    private readonly repository: WalletsRepository,
    private readonly wallets: WalletsService,
  ) {}

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @OnOneInstance()
  async payDailyReward(): Promise<void> {
    for (const id of await this.repository.findIds()) {
      await this.wallets.deposit(id, 1);
    }
  }
}
