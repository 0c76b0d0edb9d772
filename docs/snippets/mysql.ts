// #region mysql
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/cas';
import { MysqlStore } from 'nestjs-locked/cas/mysql';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => {
        const store = new MysqlStore({ url: process.env['DATABASE_URL']!, createTable: true });
        return { backend: new CasBackend({ store }) };
      },
    }),
  ],
})
export class AppModule {}
// #endregion
