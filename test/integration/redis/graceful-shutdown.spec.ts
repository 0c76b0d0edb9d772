import { Agent, request, type Server } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Global,
  type INestApplication,
  Inject,
  Injectable,
  Module,
  type OnApplicationShutdown,
  Param,
  Post,
} from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { Locked, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { closeConnections } from '../../../docs/snippets/graceful-shutdown/close-connections.middleware.js';
import { LogCollector } from '../../support/applications/apps.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const CLIENTS = 50;
/** A shutdown that waits for `drainMs` fails the test by its timeout. The key of a call that is cut off must expire. */
const LIMITS = { drainMs: 120_000, waitMs: 120_000 };
const ADAPTERS = { Express: () => new ExpressAdapter(), Fastify: () => new FastifyAdapter() };

describe('a replica that is closed while 50 clients keep their connections busy', () => {
  let redis: RedisServer;
  /** The bookings of each room. */
  const rooms = new Map<string, number>();
  let writeCount = 0;

  beforeAll(async () => {
    redis = await startRedisServer();
  });
  afterAll(() => redis?.stop());

  /** Fails after its shutdown, as a pool of connections does. */
  @Injectable()
  class Database implements OnApplicationShutdown {
    private isOpen = true;

    async query<T>(statement: () => T): Promise<T> {
      await sleep(1);
      if (!this.isOpen) throw new Error('the database is closed');
      return statement();
    }

    onApplicationShutdown(): void {
      this.isOpen = false;
    }
  }

  @Global()
  @Module({ providers: [Database], exports: [Database] })
  class DatabaseModule {}

  @Controller()
  class Rooms {
    constructor(@Inject(Database) private readonly database: Database) {}

    /** Loses a booking if two run at the same time. */
    @Post('rooms/:id')
    @Locked((id: string) => `room:${id}`)
    async book(@Param('id') id: string): Promise<void> {
      const bookings = await this.database.query(() => rooms.get(id) ?? 0);
      await this.database.query(() => rooms.set(id, bookings + 1));
      writeCount += 1;
    }
  }

  async function replica(adapter: keyof typeof ADAPTERS, forceCloseConnections: boolean): Promise<INestApplication> {
    const backend = new RedisBackend({ url: redis.url, onWarning: () => undefined });
    const imports = [LockModule.forRoot({ backend, ...LIMITS }), DatabaseModule];
    const metadata = { imports, controllers: [Rooms] };
    const module = await Test.createTestingModule(metadata).setLogger(new LogCollector()).compile();
    const app = module.createNestApplication(ADAPTERS[adapter](), { forceCloseConnections });
    (app.getHttpServer() as Server).keepAliveTimeout = 0;
    if (adapter === 'Express') app.use(closeConnections(app.get(LockService)));
    await app.listen(0, '127.0.0.1');
    return app;
  }

  it.each([
    { adapter: 'Express', forceCloseConnections: false },
    { adapter: 'Express', forceCloseConnections: true },
    { adapter: 'Fastify', forceCloseConnections: false },
    { adapter: 'Fastify', forceCloseConnections: true },
  ] as const)(
    'ends, and loses no booking ($adapter, forceCloseConnections: $forceCloseConnections)',
    async ({ adapter, forceCloseConnections }) => {
      rooms.clear();
      writeCount = 0;
      const [leaving, staying] = await Promise.all([1, 2].map(() => replica(adapter, forceCloseConnections)));
      const urls = [await leaving!.getUrl(), await staying!.getUrl()];
      const proxies = Array.from({ length: CLIENTS }, (_, n) => new Proxy(urls, n));
      const statuses: number[] = [];
      const end = new AbortController();
      const clients = proxies.map(async (proxy, n) => {
        while (!end.signal.aborted) statuses.push(await proxy.post(`/rooms/${n % 4}`));
      });
      await until('each client has a connection to each replica', () => proxies.every(({ answered }) => answered >= 2));

      await leaving!.close();
      const before = statuses.length;
      await until('the other replica serves all clients', () => statuses.length > before + CLIENTS);
      end.abort();
      await Promise.all(clients);
      for (const proxy of proxies) proxy.close();
      await staying!.close();

      expect(statuses.filter((status) => status === 201).length).toBeLessThanOrEqual(writeCount);
      expect([...rooms.values()].reduce((sum, bookings) => sum + bookings)).toBe(writeCount);
    },
  );
});

/** Sends requests to several servers in turn, on kept connections. Drops a server whose connection fails. */
class Proxy {
  answered = 0;
  private readonly agent = new Agent({ keepAlive: true, maxSockets: 1 });

  constructor(
    private urls: readonly string[],
    private turn: number,
  ) {}

  async post(path: string): Promise<number> {
    while (this.urls.length > 0) {
      const url = this.urls[(this.turn += 1) % this.urls.length]!;
      const status = await this.ask(url + path);
      if (status !== undefined) {
        this.answered += 1;
        return status;
      }
      // Another process may get the port of that server.
      this.urls = this.urls.filter((each) => each !== url);
    }
    throw new Error('no server has taken the request');
  }

  close(): void {
    this.agent.destroy();
  }

  private ask(url: string): Promise<number | undefined> {
    return new Promise((resolve, reject) => {
      const sent = request(url, { method: 'POST', agent: this.agent }, (response) => {
        response
          .resume()
          .once('end', () => resolve(response.statusCode))
          .once('error', reject);
      });
      sent.once('error', () => resolve(undefined));
      sent.end();
    });
  }
}
