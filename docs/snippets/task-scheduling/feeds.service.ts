import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { Locked, LockService, OnOneInstance } from 'nestjs-locked';
import { CatalogClient } from './catalog.client.js';

@Injectable()
export class FeedsService {
  constructor(private readonly catalog: CatalogClient) {}

  @Cron(CronExpression.EVERY_MINUTE)
  @OnOneInstance()
  @Locked('feed', { onBusy: 'skip', maxHoldMs: 5 * 60_000, backendTimeoutMs: 30_000 })
  async importFeed() {
    await this.catalog.importFeed(LockService.current()?.signal);
  }
}
