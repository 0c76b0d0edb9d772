// #region application
import { MikroOrmModule } from '@mikro-orm/nestjs';
import { defineEntity, EntityManager, p, PostgreSqlDriver } from '@mikro-orm/postgresql';
import { Injectable, Module } from '@nestjs/common';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fromMikroOrm } from 'nestjs-locked/transactions';

const url = process.env['DATABASE_URL'] ?? 'postgres://localhost/app';

const Wallet = defineEntity({ name: 'Wallet', properties: { id: p.integer().primary(), balance: p.integer() } });

@Injectable()
export class WalletsService {
  constructor(private readonly em: EntityManager) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallet = await this.em.findOneOrFail(Wallet, id);
    wallet.balance += amount; // flushed before the commit
  }
}

@Module({
  imports: [
    MikroOrmModule.forRoot({ driver: PostgreSqlDriver, clientUrl: url, entities: [Wallet] }),
    LockModule.forRootAsync({
      inject: [EntityManager],
      useFactory: (em: EntityManager) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromMikroOrm(em, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
