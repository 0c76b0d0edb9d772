import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { AppController } from './app.controller.js';
import { Documents } from './documents.js';
import { Seats } from './seats.js';

const url = process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379';

@Module({
  imports: [LockModule.forRootAsync({ useFactory: () => ({ backend: new RedisBackend({ url }) }) })],
  controllers: [AppController],
  providers: [Documents, Seats],
})
export class AppModule {}
