import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Module, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockInterceptor, LockModule, type LockModuleOptions, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { CriticalSection, flushEventLoop, getQueueCounts, LogCollector, until } from '../support/applications/apps.js';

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
    const responses = Promise.all([fetch(url), fetch(url)]);
    await until(async () => (await getQueueCounts(app.get(LockService), 'order')).waiters === 1);
    const closed = app.close();
    await until(() => !app.getHttpServer().listening);
    await flushEventLoop();
    section.open();
    expect((await responses).map(({ status }) => status)).toEqual([200, 200]);
    await closed;
    expect([section.maxConcurrent, log.warnings]).toEqual([1, [expect.stringContaining('drainMs is over')]]);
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
