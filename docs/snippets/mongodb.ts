// #region mongodb
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({
        backend: new MongoBackend({ url: process.env['MONGODB_URL'] ?? 'mongodb://127.0.0.1:27017/shop' }),
      }),
    }),
  ],
})
export class AppModule {}
// #endregion
