import { Module } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { ReportsController } from './reports.controller.js';
import { ReportsService } from './reports.service.js';

@Module({
  imports: [
    ScheduleModule.forRoot(),
    // Without a backend, the locks are in the memory of this application. That is refused with NODE_ENV=production.
    LockModule.forRootAsync({
      useFactory: () => (process.env.REDIS_URL ? { backend: new RedisBackend({ url: process.env.REDIS_URL }) } : {}),
    }),
  ],
  controllers: [ReportsController],
  providers: [ReportsService],
})
export class AppModule {}
