import { Injectable } from '@nestjs/common';
import { eq } from 'drizzle-orm';
import { Locked } from 'nestjs-locked';
import { DatabaseService } from './database.service.js';
import { wallets } from './schema.js';

@Injectable()
export class WalletsService {
  constructor(private readonly database: DatabaseService) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const { db } = this.database;
    const [wallet] = await db.select().from(wallets).where(eq(wallets.id, id));
    const balance = (wallet?.balance ?? 0) + amount;
    await db
      .insert(wallets)
      .values({ id, balance })
      .onConflictDoUpdate({ target: wallets.id, set: { balance } });
    return balance;
  }
}
