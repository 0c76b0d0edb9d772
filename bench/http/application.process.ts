import 'reflect-metadata';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { GCProfiler, type HeapSpaceStatistics } from 'node:v8';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { type AbstractHttpAdapter, NestFactory } from '@nestjs/core';
import { serveRequests } from '../subprocess.js';
import type { ApplicationOptions, Platform, Request, Usage } from './application.js';
import { type Setup, setups, toKey } from './setups.js';

/** How long the route handler waits, as it would for a query. */
const WORK_MS = 2;

const adapters: Record<Platform, () => Promise<AbstractHttpAdapter>> = {
  Fastify: async () => new (await import('@nestjs/platform-fastify')).FastifyAdapter(),
  Express: async () => new (await import('@nestjs/platform-express')).ExpressAdapter(),
};

const profiler = new GCProfiler();
let promotedBytes = 0;

serveRequests(async (request: Request) => (request.type === 'listen' ? listen(request.options) : readUsage()));

/** Starts the application, and returns its port. */
async function listen({ contender, platform, url }: ApplicationOptions): Promise<number> {
  const module = createModule(await setups[contender](url));
  const application = await NestFactory.create(module, await adapters[platform](), { logger: ['error'] });
  const server: Server = application.getHttpServer();
  // The connections stay open while the other contenders are measured.
  server.keepAliveTimeout = 0;
  await application.listen(0, '127.0.0.1');
  profiler.start();
  return (server.address() as AddressInfo).port;
}

function createModule({ imports = [], decorator = () => undefined, run }: Setup): new () => object {
  const work = (): Promise<void> => sleep(WORK_MS);

  @Controller('orders')
  class OrdersController {
    @Post(':id')
    @decorator
    async ship(@Param('id') id: string): Promise<{ id: string }> {
      await (run === undefined ? work() : run(toKey(id), work));
      return { id };
    }
  }

  @Module({ imports, controllers: [OrdersController] })
  class AppModule {}

  return AppModule;
}

function readUsage(): Usage {
  // The old generation grows during a minor collection only by the objects that the collection moves there.
  for (const { gcType, beforeGC, afterGC } of profiler.stop().statistics) {
    if (gcType !== 'Scavenge') continue;
    promotedBytes += getOldBytes(afterGC.heapSpaceStatistics) - getOldBytes(beforeGC.heapSpaceStatistics);
  }
  profiler.start();
  const { user, system } = process.cpuUsage();
  return { cpuMicros: user + system, promotedBytes };
}

function getOldBytes(spaces: readonly HeapSpaceStatistics[]): number {
  return spaces.find(({ spaceName }) => spaceName === 'old_space')!.spaceUsedSize;
}
