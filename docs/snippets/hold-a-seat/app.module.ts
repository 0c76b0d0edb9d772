import { Module, type OnModuleInit } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { TypeOrmModule } from '@nestjs/typeorm';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { SeatsController } from './seats.controller.js';
import { SeatsService } from './seats.service.js';
import { Ticket } from './ticket.entity.js';
import { Wallet } from './wallet.entity.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    TypeOrmModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        type: 'postgres',
        url: config.getOrThrow<string>('DATABASE_URL'),
        entities: [Ticket, Wallet],
        synchronize: true,
      }),
    }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
      }),
    }),
  ],
  controllers: [SeatsController],
  providers: [SeatsService],
})
export class AppModule implements OnModuleInit {
  constructor(private readonly dataSource: DataSource) {}

  async onModuleInit() {
    await this.dataSource.query(fenceTableSql('postgres'));
  }
}
