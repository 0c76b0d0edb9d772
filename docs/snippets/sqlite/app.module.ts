import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { SqliteBackend } from 'nestjs-locked/sqlite';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new SqliteBackend({ file: config.get('LOCKS_FILE', 'locks.sqlite') }),
      }),
    }),
  ],
})
export class AppModule {}
