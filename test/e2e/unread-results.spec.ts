import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Readable } from 'node:stream';
import { ReadableStream } from 'node:stream/web';
import { describe, expect, it } from '@jest/globals';
import { Controller, Injectable, type MessageEvent, Sse, StreamableFile, UseInterceptors } from '@nestjs/common';
import { from, lastValueFrom, Observable, Subject } from 'rxjs';
import { Locked, LockInterceptor, LockLostError, LockModule, LockService } from 'nestjs-locked';
import {
  flushEventLoop,
  emptyQueue,
  captureError,
  held,
  advanceSeconds,
  getQueueCounts,
  CriticalSection,
  startHttpApp,
  startAppWith,
  freezeTime,
  until,
} from '../support/applications/apps.js';

let room = new CriticalSection();

async function* items(): AsyncGenerator<string> {
  yield 'first';
  await room.run();
  yield 'last';
}

async function readAll(iterable: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of iterable);
}

const results = {
  'an async generator': { make: items, read: readAll },
  'an async iterable': { make: () => ({ [Symbol.asyncIterator]: items }), read: readAll },
  'a stream of Node': { make: () => Readable.from(items()), read: readAll },
  'a StreamableFile': {
    make: () => new StreamableFile(Readable.from(items())),
    read: (file: StreamableFile) => readAll(file.getStream()),
  },
  'a web stream': { make: () => ReadableStream.from(items()), read: readAll },
  'an Observable': { make: () => from(items()), read: (source: Observable<unknown>) => lastValueFrom(source) },
};
type Kind = keyof typeof results;

@Injectable()
class Reports {
  @Locked('report')
  async open(make: () => unknown): Promise<never> {
    return make() as never;
  }
}

/** Calls a locked method that returns what `make` returns. From then on, only `pass` moves the time. */
async function open(make: () => unknown): Promise<{ result: never; locks: LockService }> {
  room = new CriticalSection();
  freezeTime();
  const [reports, locks] = await startAppWith(Reports);
  return { result: await reports.open(make), locks };
}

describe.each(Object.keys(results) as Kind[])('%s that a locked method has returned', (kind) => {
  it('holds the lock for ten seconds if nobody reads it, and cannot be read after that', async () => {
    const { result, locks } = await open(results[kind].make);
    room.open();
    await advanceSeconds(9);
    expect(await getQueueCounts(locks, 'report')).toEqual(held);
    await advanceSeconds(2);
    expect(await getQueueCounts(locks, 'report')).toEqual(emptyQueue);
    expect(await captureError(results[kind].read(result))).toBeInstanceOf(LockLostError);
  });

  it('holds the lock until a slow reader has read it', async () => {
    const { result, locks } = await open(results[kind].make);
    const reading = results[kind].read(result);
    await advanceSeconds(20);
    expect(await getQueueCounts(locks, 'report')).toEqual(held);
    room.open();
    await reading;
    await flushEventLoop();
    expect(await getQueueCounts(locks, 'report')).toEqual(emptyQueue);
  });
});

it('a reader that comes while an unread stream is being canceled does not take it for empty', async () => {
  const { result } = await open(() => new ReadableStream({ cancel: () => room.run() }));
  await advanceSeconds(11);
  const reading = captureError(readAll(result));
  await flushEventLoop();
  room.open();
  expect(await reading).toBeInstanceOf(LockLostError);
});

describe('a result that is read in another way', () => {
  it.each([
    {
      what: 'a database cursor, with toArray',
      make: () => ({
        [Symbol.asyncIterator]: items,
        toArray: async () => {
          await room.run();
          return ['first', 'last'];
        },
      }),
      read: (cursor: { toArray(): Promise<readonly string[]> }) => cursor.toArray(),
    },
    {
      what: 'a database cursor, with limit and hasNext',
      make: () => {
        const left = ['first', 'last'];
        return {
          [Symbol.asyncIterator]: items,
          limit() {
            return this;
          },
          async hasNext() {
            await new Promise((resolve) => setTimeout(resolve, 6_000));
            return left.length > 0;
          },
          async next() {
            return left.shift();
          },
        };
      },
      read: async (cursor: { limit(): typeof cursor; hasNext(): Promise<boolean>; next(): Promise<unknown> }) => {
        const limited = cursor.limit();
        const read: unknown[] = [];
        while (await limited.hasNext()) read.push(await limited.next());
        return read;
      },
    },
    {
      what: 'a stream of Node, with read',
      make: () => Readable.from(items()),
      read: async (stream: Readable) => {
        await once(stream, 'readable');
        const read = [stream.read()];
        await room.run();
        for (let item: unknown; (item = stream.read() as unknown) !== null || !stream.readableEnded;) {
          if (item === null) await flushEventLoop();
          else read.push(item);
        }
        return read;
      },
    },
    {
      what: 'a web stream, with a reader for each chunk',
      make: () => ReadableStream.from(items()),
      read: async (stream: ReadableStream) => {
        const read: unknown[] = [];
        for (;;) {
          const reader = stream.getReader();
          const { done, value } = await reader.read();
          reader.releaseLock();
          if (done) return read;
          read.push(value);
          await room.run();
        }
      },
    },
  ])('holds the lock until the end: $what', async ({ make, read }) => {
    const { result, locks } = await open(make);
    const reading = read(result);
    await advanceSeconds(20);
    expect(await getQueueCounts(locks, 'report')).toEqual(held);
    room.open();
    expect(await reading).toEqual(['first', 'last']);
    await advanceSeconds(20);
    expect(await getQueueCounts(locks, 'report')).toEqual(emptyQueue);
  });
});

it.each<[how: string, make: () => Promise<Readable>]>([
  [
    'of which the method has read the first bytes',
    async () => {
      const file = Readable.from([Buffer.from('%PDF'), Buffer.from('rest')], { objectMode: false });
      await once(file, 'readable');
      file.unshift(file.read(4));
      return file;
    },
  ],
  // As with Fastify and a HEAD request.
  ['that flows', async () => new Readable({ read() {} }).resume()],
])('a stream %s holds the lock for ten seconds if nobody reads the rest', async (_how, make) => {
  const { result, locks } = await open(make);
  const file = (result as Readable).on('error', () => undefined);
  await advanceSeconds(11);
  expect(await getQueueCounts(locks, 'report')).toEqual(emptyQueue);
  expect(file.destroyed).toBe(true);
});

describe('an event stream whose client leaves before the first event', () => {
  const events = new Subject<MessageEvent>();

  @Controller()
  @UseInterceptors(LockInterceptor('events'))
  class Feeds {
    @Sse('declared')
    declared(): Observable<MessageEvent> {
      return events;
    }

    @Sse('promised')
    async promised(): Promise<Observable<MessageEvent>> {
      return events;
    }
  }

  it.each(['/declared', '/promised'])('releases the lock of its interceptor at once: %s', async (path) => {
    // The limit for an unread result must not be what releases the lock.
    freezeTime();
    const get = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Feeds] });
    const locks = get.app.get(LockService);
    const client = new AbortController();
    const response = captureError(get(path, { signal: client.signal }).then((answer) => answer.text()));
    await until(() => events.observed);
    client.abort();
    await response;
    await until(async () => (await getQueueCounts(locks, 'events')).holders === 0);
    expect(events.observed).toBe(false);
  });
});

/** How a client can leave: its connection breaks, or it says goodbye. */
const LEAVING: Record<string, (socket: Socket) => unknown> = {
  'resets its connection': (socket) => socket.resetAndDestroy(),
  'closes its connection': (socket) => socket.destroy(),
  'ends its connection': (socket) => socket.end(),
};

it.each(Object.keys(LEAVING))('an async @Sse method leaves the queue if its client %s while it waits', async (how) => {
  let calls = 0;

  @Controller()
  class Feeds {
    @Sse()
    @Locked('events')
    async get(): Promise<Observable<MessageEvent>> {
      calls += 1;
      return new Subject<MessageEvent>();
    }
  }
  const { app } = await startHttpApp({ imports: [LockModule.forRoot({ waitMs: Infinity })], controllers: [Feeds] });
  const locks = app.get(LockService);
  const other = await locks.acquire('events');
  const socket = connect(Number(new URL(await app.getUrl()).port), '127.0.0.1');
  socket.on('error', () => undefined).write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await until(async () => (await getQueueCounts(locks, 'events')).waiters === 1);
  LEAVING[how]!(socket);
  await until(async () => (await getQueueCounts(locks, 'events')).waiters === 0);
  await other.release();
  expect(await getQueueCounts(locks, 'events')).toEqual(emptyQueue);
  expect(calls).toBe(0);
});
