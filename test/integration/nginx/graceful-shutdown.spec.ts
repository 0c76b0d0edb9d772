import { rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, type INestApplication, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Locked, LockManager, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { closeConnections } from '../../../docs/snippets/graceful-shutdown/close-connections.middleware.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type NginxServer, startNginx } from '../../support/servers/nginx-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** Returns settings with which replica `n` gets no new request while nginx has the file `removed-n` in its folder. */
function createSettings(ports: readonly number[]): string {
  const [first, second] = ports.map((port) => `server 127.0.0.1:${port} max_fails=0;`);
  return `
    upstream both { ${first} ${second} keepalive 32; keepalive_timeout 2s; }
    upstream first { ${first} }
    upstream second { ${second} }
    server {
      listen 80;
      root .;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      location / {
        if (-f $document_root/removed-0) { proxy_pass http://second; }
        if (-f $document_root/removed-1) { proxy_pass http://first; }
        proxy_pass http://both;
      }
    }`;
}

describe('two replicas behind nginx', () => {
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
    app.use(closeConnections(app.get(LockService)));
    await app.listen(port, '127.0.0.1');
    return app;
  }

  beforeAll(async () => {
    redis = await startRedisServer();
    ports = [await findFreePort(), await findFreePort()];
    replicas.push(await start(ports[0]!), await start(ports[1]!));
    nginx = await startNginx(createSettings(ports));
  });
  afterAll(async () => {
    await nginx?.stop();
    await Promise.all(replicas.map((app) => app.close()));
    await redis?.stop();
  });

  /** Restarts each replica twice under steady traffic, and returns the statuses of all responses. */
  async function restartReplicas(isRemovedFirst: boolean): Promise<number[]> {
    [receivedRequests, bookings] = [0, 0];
    const statuses: number[] = [];
    const latestRequests: Promise<Response>[] = [];
    const end = new AbortController();
    const clients = Array.from({ length: 30 }, async (_, n) => {
      while (!end.signal.aborted) {
        latestRequests[n] = post(`/rooms/${n % 4}`);
        statuses.push((await latestRequests[n]).status);
      }
    });
    for (const n of [0, 1, 0, 1]) {
      const before = statuses.length;
      const marker = join(nginx.folder, `removed-${n}`);
      await until('the clients are busy', () => statuses.length > before + 60);
      if (isRemovedFirst) {
        writeFileSync(marker, '');
        await Promise.all(latestRequests);
      }
      await replicas[n]!.close();
      replicas[n] = await start(ports[n]!);
      rmSync(marker, { force: true });
    }
    end.abort();
    await Promise.all(clients);
    return statuses;
  }

  it('fail no POST if each is taken out of the load balancer before its restart', async () => {
    const statuses = await restartReplicas(true);
    expect([statuses.filter((status) => status !== 201), bookings]).toEqual([[], statuses.length]);
  });

  it('complete each POST that they receive if the traffic continues during their restarts', async () => {
    // A request that is sent just as its port or its connection closes gets 502. No replica may have read it.
    const answered = (await restartReplicas(false)).filter((status) => status !== 502);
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
