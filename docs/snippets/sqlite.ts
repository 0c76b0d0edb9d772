// #region sqlite
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { SqliteBackend } from 'nestjs-locked/sqlite';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({
        backend: new SqliteBackend({ file: process.env['LOCKS_FILE'] ?? '/var/lib/shop/locks.sqlite' }),
      }),
    }),
  ],
})
export class AppModule {}
// #endregion
