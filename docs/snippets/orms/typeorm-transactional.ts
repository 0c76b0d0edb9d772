// #region application
import { Injectable, Module } from '@nestjs/common';
import { InjectRepository, TypeOrmModule } from '@nestjs/typeorm';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fromTypeOrm } from 'nestjs-locked/transactions';
import { DataSource, Repository } from 'typeorm';
import { addTransactionalDataSource, initializeTransactionalContext, runInTransaction } from 'typeorm-transactional';
import { Wallet } from './typeorm.js';

const url = process.env['DATABASE_URL'] ?? 'postgres://localhost/app';

initializeTransactionalContext(); // once, before the application is created

@Injectable()
export class WalletsService {
  constructor(@InjectRepository(Wallet) private readonly wallets: Repository<Wallet>) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallet = await this.wallets.findOneByOrFail({ id });
    wallet.balance += amount;
    await this.wallets.save(wallet);
  }
}

@Module({
  imports: [
    TypeOrmModule.forRootAsync({
      useFactory: () => ({ type: 'postgres', url, entities: [Wallet] }),
      dataSourceFactory: async (options) => addTransactionalDataSource(new DataSource(options!)),
    }),
    TypeOrmModule.forFeature([Wallet]),
    LockModule.forRootAsync({
      inject: [DataSource],
      useFactory: (dataSource: DataSource) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromTypeOrm(dataSource, { runInTransaction, createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
