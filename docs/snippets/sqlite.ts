// #region sqlite
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/cas';
import { SqliteStore } from 'nestjs-locked/cas/sqlite';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => {
        const store = new SqliteStore({ file: process.env['LOCKS_FILE'] ?? '/var/lib/shop/locks.sqlite' });
        return { backend: new CasBackend({ store }) };
      },
    }),
  ],
})
export class AppModule {}
// #endregion
