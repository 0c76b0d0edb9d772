import { afterAll, afterEach } from '@jest/globals';
import type { INestApplication, ModuleMetadata } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { closeApp, LogCollector } from '../../support/applications/apps.js';

const openApps = new Set<INestApplication>();

afterEach(closeAll);
// Jest runs no afterEach for concurrent tests.
afterAll(closeAll);

async function closeAll(): Promise<void> {
  const all = [...openApps];
  openApps.clear();
  await Promise.all(all.map(closeApp));
}

export const PLATFORMS = {
  Express: (_forceCloseConnections: boolean, trustProxy = false) => {
    const adapter = new ExpressAdapter();
    adapter.set('trust proxy', trustProxy);
    return adapter;
  },
  Fastify: (forceCloseConnections: boolean, trustProxy = false) =>
    new FastifyAdapter({ forceCloseConnections, trustProxy }),
};

export interface RunningApp {
  readonly app: INestApplication;
  readonly url: string;
}

interface StartOptions {
  readonly platform?: keyof typeof PLATFORMS;
  readonly trustProxy?: boolean;
  readonly bodyParser?: boolean;
  readonly prepare?: (app: INestApplication) => unknown;
}

/** Starts an application on the loopback interface. It is closed after the test. */
export async function startApp(
  metadata: ModuleMetadata,
  { platform = 'Express', trustProxy, bodyParser = true, prepare }: StartOptions = {},
): Promise<RunningApp> {
  const module = await Test.createTestingModule(metadata).setLogger(new LogCollector()).compile();
  const app = module.createNestApplication(PLATFORMS[platform](true, trustProxy), {
    forceCloseConnections: true,
    bodyParser,
  });
  prepare?.(app);
  await app.listen(0, '127.0.0.1');
  openApps.add(app);
  return { app, url: await app.getUrl() };
}
