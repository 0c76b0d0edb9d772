import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { EtcdBackend } from 'nestjs-locked/etcd';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new EtcdBackend({
          // ETCD_URL=http://etcd1:2379,http://etcd2:2379,http://etcd3:2379
          url: config.get<string>('ETCD_URL', 'http://localhost:2379').split(','),
        }),
      }),
    }),
  ],
})
export class AppModule {}
