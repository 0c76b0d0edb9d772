// #region application
import { Injectable, Module } from '@nestjs/common';
import { TypeOrmModule } from '@nestjs/typeorm';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction, fromTypeOrm } from 'nestjs-locked/transactions';
import { Column, DataSource, Entity, PrimaryColumn } from 'typeorm';

const url = process.env['DATABASE_URL'] ?? 'postgres://localhost/app';

@Entity()
export class Wallet {
  @PrimaryColumn('int')
  id!: number;

  @Column('int')
  balance!: number;
}

@Injectable()
export class WalletsService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallets = currentTransaction(this.dataSource).getRepository(Wallet);
    const wallet = await wallets.findOneByOrFail({ id });
    wallet.balance += amount;
    await wallets.save(wallet);
  }
}

@Module({
  imports: [
    TypeOrmModule.forRoot({ type: 'postgres', url, entities: [Wallet] }),
    LockModule.forRootAsync({
      inject: [DataSource],
      useFactory: (dataSource: DataSource) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromTypeOrm(dataSource, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
