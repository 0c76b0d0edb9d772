import type { Server } from 'node:http';
import { expect } from '@jest/globals';
import type { DynamicModule, INestApplication, Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockService } from 'nestjs-locked';

/** Starts an application from a module of the documentation, runs the body, and closes the application. */
export async function withApplication(
  module: Type | DynamicModule,
  body: (app: INestApplication) => Promise<void>,
): Promise<void> {
  const app = await NestFactory.create<INestApplication>(module, { logger: ['error'] });
  try {
    await app.listen(0, '127.0.0.1');
    await body(app);
  } finally {
    // The application would otherwise wait a moment for more requests of its clients.
    (app.getHttpServer() as Server).closeAllConnections();
    await app.close();
  }
}

/** Expects two applications to exclude each other, as two replicas do. */
export async function expectExclusion(module: Type | DynamicModule, otherModule = module): Promise<void> {
  // A busy machine may need long for the first connection.
  const patient = { waitMs: 120_000 };
  await withApplication(module, (app) =>
    withApplication(otherModule, async (other) => {
      const lock = await app.get(LockService).acquire('wallet:ann', patient);
      expect(await other.get(LockService).tryAcquire('wallet:ann', { backendTimeoutMs: 120_000 })).toBeNull();
      await lock.release();
      await Promise.all([app, other].map((each) => each.get(LockService).run('wallet:ann', patient, () => undefined)));
      // The application waits for this release before it closes its connections.
      void (await other.get(LockService).acquire('wallet:ben', patient)).release();
    }),
  );
}
