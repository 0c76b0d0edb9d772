// #region etcd
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { EtcdBackend } from 'nestjs-locked/etcd';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new EtcdBackend({ url: process.env['ETCD_URL'] ?? 'http://localhost:2379' }) }),
    }),
  ],
})
export class AppModule {}
// #endregion
