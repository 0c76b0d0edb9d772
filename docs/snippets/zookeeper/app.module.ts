import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new ZooKeeperBackend({
          connect: config.get('ZOOKEEPER_CONNECT', 'zk1:2181,zk2:2181,zk3:2181'),
        }),
      }),
    }),
  ],
})
export class AppModule {}
