import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { DatabaseService } from './database.service.js';

@Injectable()
export class WalletsService {
  constructor(private readonly database: DatabaseService) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const { db } = this.database;
    const wallet = await db('wallet').where({ id }).first();
    const balance = (wallet?.balance ?? 0) + amount;
    await db('wallet').insert({ id, balance }).onConflict('id').merge();
    return balance;
  }
}
