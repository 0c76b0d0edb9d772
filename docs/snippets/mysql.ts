// #region mysql
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { MysqlBackend } from 'nestjs-locked/mysql';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new MysqlBackend({ url: process.env['DATABASE_URL']!, createTable: true }) }),
    }),
  ],
})
export class AppModule {}
// #endregion
