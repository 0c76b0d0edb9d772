import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { Locked, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { CatalogClient } from './catalog.client.js';

@Injectable()
export class CatalogService {
  constructor(private readonly catalog: CatalogClient) {}

  @Cron(CronExpression.EVERY_5_MINUTES)
  @OnOneInstance()
  @WithoutOverlapping({ key: 'catalog' })
  async update() {
    await this.catalog.update();
  }

  @Cron(CronExpression.EVERY_DAY_AT_MIDNIGHT)
  @OnOneInstance({ catchUpMs: 6 * 60 * 60_000 })
  @Locked('catalog', { waitMs: Infinity })
  async rebuild() {
    await this.catalog.rebuild();
  }
}
