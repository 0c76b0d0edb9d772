import { Module } from '@nestjs/common';
import { TerminusModule } from '@nestjs/terminus';
import { LockModule } from 'nestjs-locked';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { RedisBackend } from 'nestjs-locked/redis';
import { LockHealthIndicator } from 'nestjs-locked/terminus';
import { HealthController } from './health.controller.js';
import { LockEventCounter } from './lock-event-counter.js';
import { MetricsController } from './metrics.controller.js';
import { OrdersController } from './orders.controller.js';
import { OrdersService } from './orders.service.js';

@Module({
  imports: [
    // Without a backend, the locks are in the memory of this application. That is refused with NODE_ENV=production.
    LockModule.forRootAsync({
      useFactory: () => (process.env.REDIS_URL ? { backend: new RedisBackend({ url: process.env.REDIS_URL }) } : {}),
    }),
    LockTelemetryModule.forRoot(),
    TerminusModule,
  ],
  controllers: [OrdersController, MetricsController, HealthController],
  providers: [OrdersService, LockEventCounter, LockHealthIndicator],
})
export class AppModule {}
