import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';
import { DataSource } from 'typeorm';

// Only MariaDB reads the first line, which lets the statement run in its safe update mode.
// The index hints keep the statement from waiting for the rows of open transactions.
const DELETE_BATCH = `
  /*M! SET STATEMENT sql_safe_updates = 0 FOR */
  DELETE fence FROM (
    SELECT lock_key FROM nestjs_locked_fences
    WHERE updated_at < now() - INTERVAL 30 DAY LIMIT 10000 FOR UPDATE SKIP LOCKED
  ) AS unused STRAIGHT_JOIN nestjs_locked_fences AS fence FORCE INDEX (PRIMARY)
    ON fence.lock_key = unused.lock_key`;

@Injectable()
export class FenceCleanupService {
  constructor(private readonly dataSource: DataSource) {}

  @Cron('0 4 * * *', { timeZone: 'UTC' })
  @OnOneInstance()
  async deleteUnusedFences(): Promise<void> {
    const queryRunner = this.dataSource.createQueryRunner();
    try {
      let deleted: number;
      do {
        // At this level, the next statement locks only the rows that it deletes.
        await queryRunner.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
        deleted = (await queryRunner.query(DELETE_BATCH)).affectedRows;
      } while (deleted > 0);
    } catch (error) {
      await queryRunner.query('ROLLBACK'); // Resets the isolation level of the connection.
      throw error;
    } finally {
      await queryRunner.release();
    }
  }
}
