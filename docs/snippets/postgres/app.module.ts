import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new PostgresBackend({
          url: config.getOrThrow<string>('DATABASE_URL'),
          createTable: true,
        }),
      }),
    }),
  ],
})
export class AppModule {}
