import type { Server } from 'node:http';
import type { INestApplication, ModuleMetadata, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockService } from 'nestjs-locked';
import { until } from '../time/until.js';

/** Two applications with the same module, which share only their servers. */
export class Replicas {
  private constructor(readonly apps: readonly [INestApplication, INestApplication]) {}

  /** Starts the applications, and waits until both have reached their lock backend. */
  static async start(module: Type, additions: ModuleMetadata = {}): Promise<Replicas> {
    const start = async (): Promise<INestApplication> => {
      const imports = [module, ...(additions.imports ?? [])];
      const compiled = await Test.createTestingModule({ ...additions, imports }).compile();
      const app = compiled.createNestApplication({ logger: false });
      // Only the client closes an idle connection. The server could do it just when the next request is on its way.
      (app.getHttpServer() as Server).keepAliveTimeout = 0;
      await app.listen(0, '127.0.0.1');
      await until('the backend responds', () => app.get(LockService).inspect('any'));
      return app;
    };
    return new Replicas([await start(), await start()]);
  }

  /** Makes concurrent calls, half of them on each application. */
  callConcurrently<T>(count: number, call: (app: INestApplication) => Promise<T>): Promise<T[]> {
    return Promise.all(Array.from({ length: count }, (_, index) => call(this.apps[index % 2 === 0 ? 0 : 1])));
  }

  async stop(): Promise<void> {
    for (const app of this.apps) {
      (app.getHttpServer() as Server).closeAllConnections();
      await app.close();
    }
  }
}
