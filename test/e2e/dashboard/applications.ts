import { afterAll, afterEach } from '@jest/globals';
import type { INestApplication, ModuleMetadata } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { closeApp, LogCollector } from '../../support/apps.js';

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
  Express: () => new ExpressAdapter(),
  Fastify: (forceCloseConnections: boolean) => new FastifyAdapter({ forceCloseConnections }),
};

export interface RunningApp {
  readonly app: INestApplication;
  readonly url: string;
}

interface StartOptions {
  readonly platform?: keyof typeof PLATFORMS;
  readonly prepare?: (app: INestApplication) => unknown;
}

/** Starts an application on the loopback interface. It is closed after the test. */
export async function startApp(
  metadata: ModuleMetadata,
  { platform = 'Express', prepare }: StartOptions = {},
): Promise<RunningApp> {
  const module = await Test.createTestingModule(metadata).setLogger(new LogCollector()).compile();
  const app = module.createNestApplication(PLATFORMS[platform](true), { forceCloseConnections: true });
  prepare?.(app);
  await app.listen(0, '127.0.0.1');
  openApps.add(app);
  return { app, url: await app.getUrl() };
}
