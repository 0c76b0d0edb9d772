import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';
import { DataSource } from 'typeorm';

@Injectable()
export class FenceCleanupService {
  constructor(private readonly dataSource: DataSource) {}

  @Cron('0 4 * * *', { timeZone: 'UTC' })
  @OnOneInstance()
  async deleteUnusedFences(): Promise<void> {
    const { options } = this.dataSource;
    const schema = options.type === 'postgres' && options.schema ? `"${options.schema}".` : '';
    const deleteBatch = `
      DELETE FROM ${schema}nestjs_locked_fences WHERE lock_key IN (
        SELECT lock_key FROM ${schema}nestjs_locked_fences
        WHERE updated_at < now() - interval '30 days' LIMIT 10000 FOR UPDATE SKIP LOCKED
      )`;
    let deleted: number;
    do {
      [, deleted] = await this.dataSource.query<[unknown, number]>(deleteBatch);
    } while (deleted > 0);
  }
}
