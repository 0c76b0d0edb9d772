import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { CountersController } from './counters.controller.js';
import { CountersService } from './counters.service.js';

@Module({
  imports: [
    LockModule.forRootAsync({
      useFactory: () => ({
        backend: new ZooKeeperBackend({ connect: process.env.ZOOKEEPER_CONNECT ?? '127.0.0.1:2181' }),
      }),
    }),
  ],
  controllers: [CountersController],
  providers: [CountersService],
})
export class AppModule {}
