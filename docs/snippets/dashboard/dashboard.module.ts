import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';

@Module({
  imports: [
    LockDashboardModule.forRootAsync({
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
