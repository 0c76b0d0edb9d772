// #region application
import { Global, Inject, Injectable, Module } from '@nestjs/common';
import knex, { type Knex } from 'knex';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction, fromKnex } from 'nestjs-locked/transactions';

const url = process.env['DATABASE_URL'] ?? 'postgres://localhost/app';

@Global()
@Module({
  providers: [{ provide: 'DB', useFactory: () => knex({ client: 'pg', connection: url }) }],
  exports: ['DB'],
})
export class DatabaseModule {}

@Injectable()
export class WalletsService {
  constructor(@Inject('DB') private readonly db: Knex) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const tx = currentTransaction(this.db);
    const wallet = await tx('wallet').where({ id }).first();
    const balance = wallet.balance + amount;
    await tx('wallet').where({ id }).update({ balance });
  }
}

@Module({
  imports: [
    DatabaseModule,
    LockModule.forRootAsync({
      inject: ['DB'],
      useFactory: (db: Knex) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromKnex(db, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
