import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { ReadableStream } from 'node:stream/web';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { All, Controller, type INestApplication, Post, Res, UseFilters, UseInterceptors } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { catchError, defer, map, Observable, of, retry, startWith, timeout } from 'rxjs';
import { WebSocket } from 'ws';
import { Locked, LockErrorFilter, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import {
  advanceSeconds,
  closeApp,
  createApp,
  CriticalSection,
  emptyQueue,
  flushEventLoop,
  freezeTime,
  getQueueCounts,
  held,
  LogCollector,
  until,
} from '../support/applications/apps.js';

let app: INestApplication;
let log: LogCollector;
let section: CriticalSection;
let release: () => Promise<unknown>;

@Controller()
// The first interceptor stands for a host that neither reads nor cancels a stream whose client has left.
@UseInterceptors({ intercept: (_context, next) => next.handle().pipe(map(() => undefined)) }, LockInterceptor('key'))
class Webhooks {
  @All('plain')
  plain(): void {
    section.enter();
  }

  @Post('stream')
  stream(): ReadableStream {
    return new ReadableStream();
  }

  @Post('response')
  respond(@Res() _response: unknown): void {
    section.enter();
  }
}

@WebSocketGateway()
@UseFilters(LockErrorFilter)
class Editor {
  @SubscribeMessage('an intercepted promise')
  @UseInterceptors(LockInterceptor('key'))
  async save(): Promise<void> {
    await section.run();
  }

  @SubscribeMessage('an intercepted Observable')
  @UseInterceptors(LockInterceptor('key'))
  observe(): Observable<void> {
    return defer(() => section.run()).pipe(startWith(undefined));
  }

  @SubscribeMessage('a @Locked Observable')
  @Locked('key')
  observeLocked(): Observable<void> {
    return defer(() => section.run());
  }

  @SubscribeMessage('fail')
  @UseInterceptors(LockInterceptor('key'))
  fail(): void {
    throw new Error('mine');
  }

  @SubscribeMessage('try')
  @Locked('key', { waitMs: 0 })
  async tryOnce(): Promise<void> {}

  @SubscribeMessage('timed')
  @UseInterceptors(
    {
      intercept: (_context, next) =>
        next.handle().pipe(
          timeout(500),
          retry(2),
          catchError(() => of('late')),
        ),
    },
    LockInterceptor('key'),
  )
  timed(): void {
    section.enter();
  }
}

const getCounts = () => getQueueCounts(app.get(LockService), 'key');

beforeEach(async () => {
  [log, section] = [new LogCollector(), new CriticalSection()];
  freezeTime();
  app = await createApp({ imports: [LockModule.forRoot()], controllers: [Webhooks], providers: [Editor] }, log);
  await app.useWebSocketAdapter(new WsAdapter(app)).listen(0, '127.0.0.1');
  const lock = await app.get(LockService).acquire('key');
  release = () => lock.release().then(flushEventLoop);
});

afterEach(async () => {
  section.open();
  await release();
  await closeApp(app);
});

/** Sends a call, and hangs up when it has waited for some seconds. `send` returns the function that hangs up. */
async function abandon(send: (url: URL) => () => void, seconds = 0): Promise<void> {
  const hangUp = send(new URL(await app.getUrl()));
  const socket: Socket = (await once(app.getHttpServer(), 'connection'))[0];
  await until(async () => (await getCounts()).waiters === 1);
  await advanceSeconds(seconds);
  hangUp();
  await until(() => socket.closed);
  await flushEventLoop();
}

describe('a request whose sender hangs up during the wait', () => {
  const request =
    (line: string, type = 'json') =>
    ({ port }: URL) => {
      const client = connect(Number(port), '127.0.0.1');
      client.write(`${line} HTTP/1.1\r\nHost: a\r\nContent-Type: application/${type}\r\nContent-Length: 2\r\n\r\n{}`);
      return () => client.destroy();
    };

  it('is handled if it is a parsed write, and has waited for less than a second', async () => {
    await abandon(request('POST /plain'), 0.9);
    await advanceSeconds(5);
    await release();
    expect([section.entryCount, await getCounts(), log.warnings]).toEqual([1, emptyQueue, []]);
  });

  it('frees its key at once if its result is a web stream', async () => {
    await abandon(request('POST /stream'));
    await release();
    expect(await getCounts()).toEqual(emptyQueue);
  });

  it.each([
    ['has waited for a second', 1, request('POST /plain'), 1],
    ['has a body that was not parsed', 1, request('POST /plain', 'xml'), 0],
    ['has a handler with @Res()', 1, request('POST /response'), 0],
    ['is a read', 0, request('GET /plain'), 0],
  ])('is dropped if it %s, with %d warnings for two of them', async (_name, warningCount, send, seconds) => {
    for (let count = 0; count < 2; count += 1) {
      await abandon(send, seconds);
      expect(await getCounts()).toEqual(held);
    }
    await release();
    expect([section.entryCount, log.warnings.length, log.errors]).toEqual([0, warningCount, []]);
  });

  it('is logged if it does not get the lock within waitMs', async () => {
    await abandon(request('POST /plain'));
    await advanceSeconds(22);
    expect(log.warnings).toEqual([expect.stringMatching(/Webhooks\.plain.*did not run/)]);
  });
});

describe('a message whose client leaves during the wait', () => {
  const OBSERVABLES = ['an intercepted Observable', 'a @Locked Observable'];
  const message =
    (event: string) =>
    ({ host }: URL) => {
      const client = new WebSocket(`ws://${host}`).on('open', () => client.send(JSON.stringify({ event })));
      return () => client.terminate();
    };

  it.each(['an intercepted promise', ...OBSERVABLES])('is handled under its lock by %s', async (event) => {
    await abandon(message(event), 5);
    await release();
    expect([section.activeCount, await getCounts()]).toEqual([1, held]);
    section.open();
    await flushEventLoop();
    expect(await getCounts()).toEqual(emptyQueue);
  });

  it.each(OBSERVABLES)('frees its key if %s never ends', async (event) => {
    await abandon(message(event));
    await release();
    await advanceSeconds(1);
    expect([await getCounts(), log.warnings]).toEqual([emptyQueue, [expect.stringContaining('async')]]);
  });

  it('is logged if its handler fails', async () => {
    await abandon(message('fail'));
    await release();
    expect(log.errors).toEqual([new Error('mine')]);
  });

  it('is logged if it does not get the lock within waitMs', async () => {
    await abandon(message('an intercepted promise'));
    await advanceSeconds(22);
    expect(log.warnings).toEqual([expect.stringMatching(/Editor\.save.*Could not acquire/)]);
  });
});

it.each([
  ['rpc', 1],
  ['graphql', 0],
])('a timeout with retries during the wait lets a handler of the type %s run %d times', async (type, runCount) => {
  const editor = app.get(Editor);
  const defaults = [undefined, undefined, undefined, undefined, undefined] as const;
  const result = app.get(ExternalContextCreator).create(editor, editor.timed, 'timed', ...defaults, type)();
  await flushEventLoop();
  await advanceSeconds(2);
  await release();
  expect([await result, section.entryCount]).toEqual(['late', runCount]);
});

it('LockErrorFilter answers a message whose data is too deep to be sent back', async () => {
  const client = new WebSocket((await app.getUrl()).replace('http', 'ws'));
  await once(client, 'open');
  client.send(`{"event":"try","data":${'['.repeat(50_000)}${']'.repeat(50_000)}}`);
  const [response] = await once(client, 'message');
  client.terminate();
  expect(JSON.parse(String(response)).data).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', cause: { pattern: 'try' } });
});
