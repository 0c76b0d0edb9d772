import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DatabaseService } from './database.service.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly locks: LockService,
    private readonly database: DatabaseService,
  ) {}

  async deposit(id: number, amount: number): Promise<void> {
    await this.locks.run(`wallet:${id}`, async () => {
      const client = await this.database.pool.connect();
      try {
        await client.query('BEGIN');
        await fence(client);
        await client.query('UPDATE wallet SET balance = balance + $2 WHERE id = $1', [
          id,
          amount,
        ]);
        await client.query('COMMIT');
      } catch (error) {
        await client.query('ROLLBACK');
        throw error;
      } finally {
        client.release();
      }
    });
  }
}
