import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';
import { Public } from './public.decorator.js';

@Module({
  imports: [
    LockDashboardModule.forRootAsync({
      decorators: [Public()],
      imports: [ConfigModule],
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        guard: basicAuth({ user: 'ops', password: config.getOrThrow('LOCKS_PASSWORD') }),
        hosts: ['shop.example.com'],
      }),
    }),
  ],
})
export class DashboardModule {}
