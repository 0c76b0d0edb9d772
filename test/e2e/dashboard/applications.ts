import { afterAll, afterEach } from '@jest/globals';
import type { INestApplication, ModuleMetadata } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { close, Log } from '../../support/apps.js';

const open = new Set<INestApplication>();

afterEach(closeAll);
// Jest runs no afterEach for concurrent tests.
afterAll(closeAll);

async function closeAll(): Promise<void> {
  const all = [...open];
  open.clear();
  await Promise.all(all.map(close));
}

export const PLATFORMS = {
  Express: () => new ExpressAdapter(),
  Fastify: (forceCloseConnections: boolean) => new FastifyAdapter({ forceCloseConnections }),
};

export interface Running {
  readonly app: INestApplication;
  readonly url: string;
}

interface RunOptions {
  readonly platform?: keyof typeof PLATFORMS;
  readonly prepare?: (app: INestApplication) => unknown;
}

/** Starts an application on the loopback interface. It is closed after the test. */
export async function run(
  metadata: ModuleMetadata,
  { platform = 'Express', prepare }: RunOptions = {},
): Promise<Running> {
  const module = await Test.createTestingModule(metadata).setLogger(new Log()).compile();
  const app = module.createNestApplication(PLATFORMS[platform](true), { forceCloseConnections: true });
  prepare?.(app);
  await app.listen(0, '127.0.0.1');
  open.add(app);
  return { app, url: await app.getUrl() };
}
