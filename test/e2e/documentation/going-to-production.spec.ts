import { expect, it } from '@jest/globals';
import { Global, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-locked';
import { until } from '../../support/time/until.js';

it.each(['before', 'after'])(
  'docs/going-to-production.md lists the shutdown hooks in their order, for a client imported %s LockModule',
  async (position) => {
    const steps: string[] = [];

    @Injectable()
    class Client {
      onModuleDestroy(): void {
        steps.push('onModuleDestroy');
      }

      beforeApplicationShutdown(): void {
        steps.push('beforeApplicationShutdown');
      }

      onApplicationShutdown(): void {
        steps.push('onApplicationShutdown');
      }
    }

    @Global()
    @Module({ providers: [Client] })
    class ClientModule {}

    const imports = [ClientModule, LockModule.forRoot({ drainMs: 120_000 })];
    @Module({ imports: position === 'before' ? imports : imports.toReversed() })
    class AppModule {}

    const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
    const locks = app.get(LockService);
    const running = locks.run('order:7', async () => {
      steps.push('method started');
      await until('the draining has started', () => locks.isClosing);
      steps.push('method ended');
    });
    await until('the method has started', () => steps.length > 0);
    await Promise.all([running, app.close()]);
    expect(steps).toEqual([
      'method started',
      'onModuleDestroy',
      'beforeApplicationShutdown',
      'method ended',
      'onApplicationShutdown',
    ]);
  },
);
