import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { currentTick, OnOneInstance } from 'nestjs-locked';
import { OrdersRepository } from './orders.repository.js';

const HOUR = 60 * 60_000;

@Injectable()
export class NightlyImportService {
  constructor(private readonly orders: OrdersRepository) {}

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @OnOneInstance({ catchUpMs: 12 * HOUR })
  async importYesterday() {
    // currentTick() returns undefined if your own code calls this method.
    const plannedAt = currentTick() ?? new Date();
    const yesterday = new Date(plannedAt.getTime() - 24 * HOUR);
    await this.orders.replaceDay(yesterday.toISOString().slice(0, 10));
  }
}
