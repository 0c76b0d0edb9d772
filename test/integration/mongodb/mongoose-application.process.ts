// One replica of a Mongoose application, with an endpoint and a job. It prints its URL
// and the ticks that it runs.
import { Controller, Injectable, Module, Param, Post } from '@nestjs/common';
import { ModuleRef, NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { currentTick, LockService, OnOneInstance } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/orms/mongoose/app.module.js';
import { WalletsService } from '../../../docs/snippets/orms/mongoose/wallets.service.js';

@Controller()
class WalletsController {
  constructor(
    private readonly moduleRef: ModuleRef,
    private readonly locks: LockService,
  ) {}

  @Post('deposit/:id')
  async deposit(@Param('id') id: string): Promise<void> {
    await this.moduleRef.get(WalletsService, { strict: false }).deposit(Number(id), 1);
  }

  /** Takes a lock and never releases it. */
  @Post('hold')
  async hold(): Promise<void> {
    await this.locks.acquire('held', { leaseMs: 600_000 });
  }
}

@Injectable()
class Reports {
  @Cron('* * * * * *')
  @OnOneInstance()
  async send(): Promise<void> {
    console.log(`tick ${currentTick()?.toISOString()}`);
  }
}

@Module({ imports: [AppModule, ScheduleModule.forRoot()], controllers: [WalletsController], providers: [Reports] })
class ReplicaModule {}

const app = await NestFactory.create(ReplicaModule, { logger: ['warn', 'error'], forceCloseConnections: true });
await app.enableShutdownHooks().listen(0, '127.0.0.1');
console.log(await app.getUrl());
