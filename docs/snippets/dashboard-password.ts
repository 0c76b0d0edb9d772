// #region password
import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { basicAuth, LockDashboardModule } from 'nestjs-locked/dashboard';

@Module({
  imports: [
    ConfigModule.forRoot(),
    LockModule.forRoot(), // with your backend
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
export class AppModule {}
// #endregion
