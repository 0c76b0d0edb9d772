import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';
import { DataSource } from 'typeorm';

const DELETE_BATCH = `
  DELETE FROM nestjs_locked_fences WHERE lock_key IN (
    SELECT lock_key FROM nestjs_locked_fences
    WHERE updated_at < now() - interval '30 days' LIMIT 10000 FOR UPDATE SKIP LOCKED
  )`;

@Injectable()
export class FenceCleanupService {
  constructor(private readonly dataSource: DataSource) {}

  @Cron('0 4 * * *', { timeZone: 'UTC' })
  @OnOneInstance()
  async deleteUnusedFences(): Promise<void> {
    let deleted: number;
    do {
      [, deleted] = await this.dataSource.query<[unknown, number]>(DELETE_BATCH);
    } while (deleted > 0);
  }
}
