// #region etcd
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { CasBackend } from 'nestjs-locked/cas';
import { EtcdStore } from 'nestjs-locked/cas/etcd';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => {
        const store = new EtcdStore({ url: process.env['ETCD_URL'] ?? 'http://localhost:2379' });
        return { backend: new CasBackend({ store }) };
      },
    }),
  ],
})
export class AppModule {}
// #endregion
