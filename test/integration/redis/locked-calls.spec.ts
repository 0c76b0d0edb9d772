import { execFileSync } from 'node:child_process';
import type { AddressInfo, Server } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { ClientTCP, MessagePattern, Transport } from '@nestjs/microservices';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { lastValueFrom, map, type Observable, of, toArray } from 'rxjs';
import { type HttpClient, startHttpApp } from '../../support/applications/apps.js';
import { CommandRecorder } from '../../support/backends/command-recorder.js';
import { prepareConcurrentRequests } from '../../support/backends/concurrent-requests.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { COMMAND_TIMEOUT_MS } from '../../support/time/fake-timeouts.js';

/** A call waits for its release even on a busy machine. */
const OPTIONS = { backendTimeoutMs: 600_000 };

let server: RedisServer;
beforeAll(async () => void (server = await startRedisServer()));
afterAll(() => server.stop());

function createBackend(): RedisBackend {
  return new RedisBackend({ url: server.url, commandTimeoutMs: COMMAND_TIMEOUT_MS, onWarning: () => undefined });
}

/** Asks Redis from another process. The event loop is blocked meanwhile, so this process cannot send a late release. */
function isLocked(key: string): boolean {
  return execFileSync('redis-cli', ['-u', server.url, 'KEYS', `*:queue:${key}`], { encoding: 'utf8' }).trim() !== '';
}

/** Checks the key when LockInterceptor emits a value, which is when a gateway or a microservice sends it. */
const checkAfterHandler: NestInterceptor = {
  intercept: (_context, next) => next.handle().pipe(map((during: boolean) => ({ during, after: isLocked('route') }))),
};

@Controller()
class LockedController {
  @Locked('method', OPTIONS)
  async method(): Promise<boolean> {
    return isLocked('method');
  }

  @Get()
  @UseInterceptors(checkAfterHandler, LockInterceptor('route', OPTIONS))
  route(): boolean {
    return isLocked('route');
  }
}

@Controller()
@UseInterceptors(checkAfterHandler, LockInterceptor('route', OPTIONS))
class MessageController {
  @MessagePattern('value')
  value(): boolean {
    return isLocked('route');
  }

  @MessagePattern('promise')
  async promise(): Promise<boolean> {
    return isLocked('route');
  }

  @MessagePattern('observable')
  async observable(): Promise<Observable<boolean>> {
    return of(isLocked('route'));
  }
}

function startLockedApp(): Promise<HttpClient> {
  const locks = LockModule.forRoot({ backend: createBackend(), leaseMs: 600_000, waitMs: 600_000 });
  return startHttpApp({ imports: [locks], controllers: [LockedController, MessageController] });
}

describe('a key on Redis', () => {
  it('is free for other processes when run has returned or thrown', async () => {
    const locks = (await startLockedApp()).app.get(LockService);
    const during = await locks.run('call', OPTIONS, () => isLocked('call'));
    expect({ during, after: isLocked('call') }).toEqual({ during: true, after: false });
    const failure = new Error('thrown by the body');
    expect(await locks.run('call', OPTIONS, () => Promise.reject(failure)).catch(() => isLocked('call'))).toBe(false);
  });

  it('is free for other processes when a locked method has returned', async () => {
    const during = await (await startLockedApp()).app.get(LockedController).method();
    expect({ during, after: isLocked('method') }).toEqual({ during: true, after: false });
  });

  it('is free for other processes when a route with LockInterceptor responds', async () => {
    const request = await startLockedApp();
    expect(await (await request('/')).json()).toEqual({ during: true, after: false });
  });

  it('is free for other processes when a microservice sends a result that is not an Observable', async () => {
    const host = '127.0.0.1';
    const { app } = await startLockedApp();
    const microservice = app.connectMicroservice({ transport: Transport.TCP, options: { host, port: 0 } });
    await microservice.listen();
    const client = new ClientTCP({ host, port: (microservice.unwrap<Server>().address() as AddressInfo).port });
    const send = (pattern: string) => lastValueFrom(client.send(pattern, {}).pipe(toArray()));
    try {
      expect(await send('value')).toEqual([{ during: true, after: false }]);
      expect(await send('promise')).toEqual([{ during: true, after: false }]);
      expect(await send('observable')).toEqual([{ during: true, after: true }]);
    } finally {
      client.close();
    }
  });
});

describe('an application on Redis', () => {
  it('sends at most 0.2 scripts for each of many concurrent HTTP requests', async () => {
    const requestCount = 64;
    const sendRequests = await prepareConcurrentRequests(createBackend(), requestCount);
    const recorder = await CommandRecorder.start(server);
    await sendRequests();
    const { sent } = await recorder.take();
    recorder.stop();
    expect(sent.length).toBeGreaterThanOrEqual(2);
    expect(sent.length).toBeLessThanOrEqual(0.2 * requestCount);
  });

  it('completes a locked call while all timers are faked', async () => {
    const { app } = await startLockedApp();
    // The first call opens the connections.
    await app.get(LockedController).method();
    jest.useFakeTimers();
    expect(await app.get(LockedController).method()).toBe(true);
  });
});
