import { Module, type OnModuleInit } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { MikroOrmModule } from '@mikro-orm/nestjs';
import { EntityManager, MikroORM, PostgreSqlDriver } from '@mikro-orm/postgresql';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { Wallet } from './wallet.entity.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    MikroOrmModule.forRootAsync({
      driver: PostgreSqlDriver,
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        driver: PostgreSqlDriver,
        clientUrl: config.getOrThrow<string>('DATABASE_URL'),
        entities: [Wallet],
        schemaGenerator: { skipTables: ['nestjs_locked', 'nestjs_locked_fences'] },
      }),
    }),
    LockModule.forRootAsync({
      inject: [ConfigService, EntityManager],
      useFactory: (config: ConfigService, em: EntityManager) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
        isInTransaction: () => em.isInTransaction(),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule implements OnModuleInit {
  constructor(private readonly orm: MikroORM) {}

  async onModuleInit(): Promise<void> {
    await this.orm.schema.update({ safe: true });
    await this.orm.em.getConnection().execute(fenceTableSql('postgres'));
  }
}
