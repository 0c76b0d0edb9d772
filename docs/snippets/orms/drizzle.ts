// #region application
import { Global, Inject, Injectable, Module, NotFoundException } from '@nestjs/common';
import { eq } from 'drizzle-orm';
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction, fromDrizzle } from 'nestjs-locked/transactions';

const url = process.env['DATABASE_URL'] ?? 'postgres://localhost/app';

const wallets = pgTable('wallet', { id: integer().primaryKey(), balance: integer().notNull() });

@Global()
@Module({
  providers: [{ provide: 'DB', useFactory: () => drizzle(url) }],
  exports: ['DB'],
})
export class DatabaseModule {}

@Injectable()
export class WalletsService {
  constructor(@Inject('DB') private readonly db: NodePgDatabase) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const tx = currentTransaction(this.db);
    const [wallet] = await tx.select().from(wallets).where(eq(wallets.id, id));
    if (!wallet) throw new NotFoundException();
    const balance = wallet.balance + amount;
    await tx.update(wallets).set({ balance }).where(eq(wallets.id, id));
  }
}

@Module({
  imports: [
    DatabaseModule,
    LockModule.forRootAsync({
      inject: ['DB'],
      useFactory: (db: NodePgDatabase) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromDrizzle(db, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
