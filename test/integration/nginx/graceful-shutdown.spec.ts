import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, type INestApplication, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Locked, LockManager, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { findFreePort } from '../../support/servers/free-port.js';
import { type NginxServer, startNginx } from '../../support/servers/nginx-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** The settings that the documentation shows, for replicas on these ports. */
function documentedSettings(ports: readonly number[]): string {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/going-to-production.md'), 'utf8');
  const [, settings] = /```nginx\n(.+?)```/s.exec(page)!;
  return ports.reduce((text, port, n) => text.replace(`shop-${n + 1}:3000`, `127.0.0.1:${port}`), settings!);
}

describe('two replicas behind nginx, with the settings of the documentation', () => {
  let redis: RedisServer;
  let nginx: NginxServer;
  let ports: readonly number[];
  const replicas: INestApplication[] = [];
  let receivedRequests = 0;
  let bookings = 0;

  @Controller()
  class Rooms {
    @Post('rooms/:id')
    @Locked((id: string) => `room:${id}`)
    async book(@Param('id') _id: string): Promise<void> {
      await sleep(5);
      bookings += 1;
    }
  }

  const backend = () => new RedisBackend({ url: redis.url, onWarning: () => undefined });
  const post = (path: string) => fetch(nginx.url + path, { method: 'POST', body: 'a body' });

  async function start(port: number, drainMs?: number): Promise<INestApplication> {
    @Module({ imports: [LockModule.forRoot({ backend: backend(), drainMs })], controllers: [Rooms] })
    class AppModule {}
    const app = await NestFactory.create(AppModule, { logger: false });
    app.getHttpServer().on('request', ({ method }: IncomingMessage) => (receivedRequests += Number(method === 'POST')));
    await app.listen(port, '127.0.0.1');
    return app;
  }

  beforeAll(async () => {
    redis = await startRedisServer();
    ports = [await findFreePort(), await findFreePort()];
    replicas.push(await start(ports[0]!), await start(ports[1]!));
    nginx = await startNginx(documentedSettings(ports));
  });
  afterAll(async () => {
    await nginx?.stop();
    await Promise.all(replicas.map((app) => app.close()));
    await redis?.stop();
  });

  it('complete each POST that they receive while each replica restarts twice', async () => {
    const statuses: number[] = [];
    const end = new AbortController();
    const clients = Array.from({ length: 30 }, async (_, n) => {
      while (!end.signal.aborted) statuses.push((await post(`/rooms/${n % 4}`)).status);
    });
    for (const n of [0, 1, 0, 1]) {
      const before = statuses.length;
      await until('the clients are busy', () => statuses.length > before + 60);
      await replicas[n]!.close();
      replicas[n] = await start(ports[n]!);
    }
    end.abort();
    await Promise.all(clients);
    // A request that is sent just as its port or its connection closes gets 502 (see "Connection resets" on the page).
    // Whether that happens depends on how the machine schedules nginx. No replica may have read such a request.
    const answered = statuses.filter((status) => status !== 502);
    expect(answered.filter((status) => status !== 201)).toEqual([]);
    expect([receivedRequests, bookings]).toEqual([answered.length, answered.length]);
  });

  it('complete a POST that still waits for its lock when the drainMs of its replica is over', async () => {
    await replicas[0]!.close();
    replicas[0] = await start(ports[0]!, 0);
    const other = new LockManager({ backend: backend() });
    const lock = await other.acquire('room:busy');
    const before = bookings;
    const answers = Promise.all([post('/rooms/busy'), post('/rooms/busy')]);
    await until('both replicas wait', async () => (await other.inspect('room:busy')).waiters.length === 2);
    const closed = replicas[0].close();
    await until('the port is closed', () => !replicas[0]!.getHttpServer().listening);
    await lock.release();
    expect((await answers).map(({ status }) => status)).toEqual([201, 201]);
    expect(bookings).toBe(before + 2);
    await Promise.all([closed, other.close()]);
    replicas.shift();
  });
});
