import { OrderController } from './order.controller.js';
import { Orders } from './orders.js';
// #region redis
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }) }),
    }),
  ],
  controllers: [OrderController],
  providers: [Orders],
})
export class AppModule {}
// #endregion
