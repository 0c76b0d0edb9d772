import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Module, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { WebSocketGateway } from '@nestjs/websockets';
import { LockInterceptor, LockModule, type LockModuleOptions, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import {
  createApp,
  CriticalSection,
  flushEventLoop,
  getQueueCounts,
  LogCollector,
  until,
} from '../support/applications/apps.js';

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
])('a shutdown on %s', (_name, createAdapter) => {
  async function start(options: LockModuleOptions, forceCloseConnections = false) {
    const [section, log, backend] = [new CriticalSection(), new LogCollector(), new TestingBackend()];

    @Controller()
    class Orders {
      @Get()
      @UseInterceptors(LockInterceptor('order'))
      ship(): Promise<void> {
        return section.run();
      }
    }

    @Module({ imports: [LockModule.forRoot({ backend, leaseMs: 600_000, ...options })], controllers: [Orders] })
    class AppModule {}

    const app = await NestFactory.create(AppModule, createAdapter(), { logger: log, forceCloseConnections });
    await app.listen(0, '127.0.0.1');
    return { app, url: await app.getUrl(), section, log, backend };
  }

  it('answers a running and a waiting request after drainMs', async () => {
    const { app, url, section, log } = await start({ drainMs: 0 });
    const responses = Promise.all([fetch(`${url}?token=secret`), fetch(`${url}?token=secret`)]);
    await until(async () => (await getQueueCounts(app.get(LockService), 'order')).waiters === 1);
    const closed = app.close();
    await until(() => !app.getHttpServer().listening);
    await flushEventLoop();
    section.open();
    expect((await responses).map(({ status }) => status)).toEqual([200, 200]);
    await closed;
    expect([section.maxConcurrent, log.warnings]).toEqual([
      1,
      [expect.stringContaining('these locks are held'), expect.stringContaining('"GET /" and 1 more')],
    ]);
  });

  it('keeps the key of a handler that still runs after Nest has closed its connection', async () => {
    const { app, url, section, backend } = await start({ drainMs: 0 }, true);
    const response = Promise.allSettled([fetch(url)]);
    await until(() => section.activeCount === 1);
    await Promise.all([app.close(), response]);
    await flushEventLoop();
    expect(await backend.heldKeys()).toEqual(['order']);
  });

  it.each([0, 1])('frees the port for a hot reload in the same turn, with %d idle connections', async (count) => {
    const { app, url, section } = await start({});
    const agent = new Agent({ keepAlive: true });
    section.open();
    if (count > 0) await text((await once(get(url, { agent }), 'response'))[0]);
    const closed = app.close();
    await new Promise((resolve) => setImmediate(resolve));
    expect(app.getHttpServer().listening).toBe(false);
    await closed;
    agent.destroy();
  });

  it('has added no listener for requests before it begins', async () => {
    const apps = [await start({}), await start({ drainOnShutdown: false })].map(({ app }) => app);
    const [withDrain, withoutDrain] = apps.map((app) => app.getHttpServer().listenerCount('request'));
    await Promise.all(apps.map((app) => app.close()));
    expect(withDrain).toBe(withoutDrain);
  });
});

it('a shutdown does not wait for a long poll of Socket.IO', async () => {
  @WebSocketGateway({ pingInterval: 600_000, connectTimeout: 600_000 })
  class Chat {}
  const log = new LogCollector();
  const app = await createApp({ imports: [LockModule.forRoot({ drainMs: 600_000 })], providers: [Chat] }, log);
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/socket.io/?EIO=4&transport=polling`;
  const { sid } = JSON.parse((await (await fetch(url)).text()).slice(1));
  const poll = Promise.allSettled([fetch(`${url}&sid=${sid}`)]);
  await once(app.getHttpServer(), 'request');
  await Promise.all([app.close(), poll]);
  expect(log.warnings).toEqual([]);
});

it('the event bus and the cache work during the drain, and stop at the close even if one of them fails', async () => {
  const steps: string[] = [];
  class Ordered {}
  @EventsHandler(Ordered)
  class Mailer {
    handle(): void {
      steps.push('mail');
    }
  }
  // Version 3 of `@nestjs/cache-manager` adds such a hook. compat/packages tests that package itself.
  const onModuleDestroy = async (): Promise<void> => {
    steps.push('disconnect');
    throw new Error('already closed');
  };
  const log = new LogCollector();
  const providers = [Mailer, { provide: 'CACHE_MANAGER', useFactory: () => ({ onModuleDestroy }) }];
  const app = await (await createApp({ imports: [CqrsModule.forRoot(), LockModule.forRoot()], providers }, log)).init();
  const [bus, locks] = [app.get(EventBus), app.get(LockService)];
  const ordering = locks.run('order', () => until(() => locks.isClosing).then(() => bus.publish(new Ordered())));
  await Promise.all([app.close(), ordering]);
  bus.publish(new Ordered());
  expect([steps, log.errors]).toEqual([['mail', 'disconnect'], [new Error('already closed')]]);
});
