// #region application
import { Global, Injectable, Module } from '@nestjs/common';
import { Kysely, PostgresDialect } from 'kysely';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction, fromKysely } from 'nestjs-locked/transactions';
import { Pool } from 'pg';

@Injectable()
export class Database extends Kysely<{ wallet: { id: number; balance: number } }> {
  constructor() {
    super({ dialect: new PostgresDialect({ pool: new Pool({ connectionString: process.env['DATABASE_URL'] }) }) });
  }
}

@Global()
@Module({ providers: [Database], exports: [Database] })
export class DatabaseModule {}

@Injectable()
export class WalletsService {
  constructor(private readonly db: Database) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const tx = currentTransaction(this.db);
    const wallet = await tx.selectFrom('wallet').select('balance').where('id', '=', id).executeTakeFirstOrThrow();
    const balance = wallet.balance + amount;
    await tx.updateTable('wallet').set({ balance }).where('id', '=', id).execute();
  }
}

@Module({
  imports: [
    DatabaseModule,
    LockModule.forRootAsync({
      inject: [Database],
      useFactory: (db: Database) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromKysely(db, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
