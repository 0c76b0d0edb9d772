import { AsyncResource } from 'node:async_hooks';
import { EventEmitter, on, once } from 'node:events';
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { ReadableStream } from 'node:stream/web';
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, Injectable, StreamableFile, UseInterceptors } from '@nestjs/common';
import { Observable, of } from 'rxjs';
import {
  LockConfigError,
  Locked,
  LockInterceptor,
  LockLostError,
  LockModule,
  LockService,
  LockNotAcquiredError,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { systemClock } from '../../lib/utils/clock.js';
import {
  flushEventLoop,
  emptyQueue,
  captureError,
  held,
  revokeLock,
  getQueueCounts,
  CriticalSection,
  startHttpApp,
  startApp,
  startAppWith,
  until,
} from '../support/applications/apps.js';
import { countKept } from '../support/processes/count-kept.js';

const keyNow = (): string | undefined => LockService.current()?.key;

let room = new CriticalSection();

/** A source of two items that records its steps. */
class Source {
  steps: string[] = [];

  async *items(): AsyncGenerator<unknown, string, unknown> {
    this.steps.push('start');
    try {
      const sent = yield keyNow();
      await flushEventLoop();
      this.steps.push(`sent ${String(sent)}`);
      yield keyNow();
      return 'returned';
    } catch (error) {
      this.steps.push('catch');
      throw error;
    } finally {
      await flushEventLoop();
      this.steps.push(`finally under ${keyNow()}`);
    }
  }
}

/** An iterable with other members, such as a database cursor. */
class Cursor implements AsyncIterable<unknown> {
  #closed = false;

  constructor(private readonly source: Source) {}

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return this.source.items();
  }

  close(): boolean {
    return (this.#closed = true);
  }

  get closed(): boolean {
    return this.#closed;
  }
}

@Injectable()
class Catalogue {
  source = new Source();

  @Locked('items')
  async *items(): AsyncGenerator<unknown, string, unknown> {
    return yield* this.source.items();
  }

  @Locked('items')
  async promised(): Promise<AsyncGenerator<unknown, string, unknown>> {
    return this.source.items();
  }

  @Locked('items')
  plain(): AsyncIterable<unknown> {
    return this.source.items();
  }

  @Locked('items')
  async open<T>(create: () => T | Promise<T>): Promise<T> {
    return create();
  }

  @Locked('items')
  async cursor(): Promise<Cursor> {
    return new Cursor(this.source);
  }

  @Locked('items')
  async frozen(): Promise<AsyncIterable<unknown>> {
    return Object.freeze({ [Symbol.asyncIterator]: () => this.source.items() });
  }

  /** Returns an iterator whose `next` settles when `room` opens, even if `return` was called before. */
  @Locked('items')
  async rooms(): Promise<AsyncIterable<string>> {
    const next = async (): Promise<IteratorResult<string>> => {
      await room.run();
      return { done: false, value: 'left' };
    };
    return { [Symbol.asyncIterator]: () => ({ next, return: async () => ({ done: true, value: undefined }) }) };
  }

  @Locked((key: string) => key, { waitMs: 0 })
  async *keyed(_key: string): AsyncGenerator<unknown> {
    yield* this.source.items();
  }

  @Locked('items', { onLost: 'ignore' })
  async *careless(): AsyncGenerator<unknown> {
    yield* this.source.items();
  }
}

const iterables: Record<string, (catalogue: Catalogue) => Promise<AsyncIterable<unknown>>> = {
  'an async generator': async (catalogue) => catalogue.items(),
  'a promise of an async generator': (catalogue) => catalogue.promised(),
  'an async iterable of a normal method': (catalogue) => catalogue.plain() as never,
  'a promise of a frozen iterable': (catalogue) => catalogue.frozen(),
  'a promise of an iterable with other members': (catalogue) => catalogue.cursor(),
};

describe.each(Object.entries(iterables))('%s', (_way, open) => {
  it('holds the lock until it has ended', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const seen: unknown[] = [];
    for await (const item of await open(from)) {
      seen.push(item, await getQueueCounts(locks, 'items'));
      expect(keyNow()).toBeUndefined();
    }
    expect(seen).toEqual(['items', held, 'items', held]);
    expect(await getQueueCounts(locks, 'items')).toEqual(emptyQueue);
    expect(from.source.steps).toEqual(['start', 'sent undefined', 'finally under items']);
  });

  it('holds the lock until the loop breaks, and runs its finally blocks before the release', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    for await (const _ of await open(from)) break;
    expect(await getQueueCounts(locks, 'items')).toEqual(emptyQueue);
    expect(from.source.steps).toEqual(['start', 'finally under items']);
  });
});

describe('an async generator method', () => {
  it('acquires the lock at the first item, and passes on values, results and errors', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const items = from.items();
    await flushEventLoop();
    expect([from.source.steps, await getQueueCounts(locks, 'items')]).toEqual([[], emptyQueue]);
    expect(await items.next()).toEqual({ done: false, value: 'items' });
    expect(await getQueueCounts(locks, 'items')).toEqual(held);
    await items.next('hello');
    expect(from.source.steps.at(-1)).toBe('sent hello');
    expect(await items.next()).toEqual({ done: true, value: 'returned' });
    expect(await items.next()).toEqual({ done: true, value: undefined });

    const thrown = new Error('mine');
    const failing = from.items();
    await failing.next();
    expect(await captureError(failing.throw(thrown))).toBe(thrown);
    expect(from.source.steps).toContain('catch');
    expect(await getQueueCounts(locks, 'items')).toEqual(emptyQueue);
  });

  it('never acquires the lock if it is ended before its first item', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const other = await locks.acquire('items');
    expect(await from.items().return('early')).toEqual({ done: true, value: 'early' });
    await other.release();
    expect(from.source.steps).toEqual([]);
  });

  it('leaves the queue and is not called if it is ended while it waits', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const other = await locks.acquire('items');
    const items = from.items();
    const first = items.next();
    await until(async () => (await getQueueCounts(locks, 'items')).waiters === 1);
    const left = items.return('early');
    expect(await first).toEqual({ done: true, value: undefined });
    expect(await left).toEqual({ done: true, value: 'early' });
    expect(await getQueueCounts(locks, 'items')).toEqual(held);
    await other.release();
    expect([from.source.steps, await getQueueCounts(locks, 'items')]).toEqual([[], emptyQueue]);
  });

  it('releases the lock and is not called if it is ended in the turn of the grant', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const items = from.items();
    locks.subscribe(({ type }) => {
      if (type === 'acquired') queueMicrotask(() => void items.return('early'));
    });
    expect(await items.next()).toEqual({ done: true, value: undefined });
    expect([from.source.steps, await getQueueCounts(locks, 'items')]).toEqual([[], emptyQueue]);
  });

  it('rejects at the first item if the key is locked or invalid, or without a lock service', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const other = await locks.acquire('busy');
    expect(await captureError(from.keyed('busy').next())).toBeInstanceOf(LockNotAcquiredError);
    expect(await captureError(from.keyed('').next())).toBeInstanceOf(LockConfigError);
    expect(await captureError(new Catalogue().items().next())).toBeInstanceOf(LockConfigError);
    await other.release();
  });

  it("rejects with LockLostError after a loss and runs its finally blocks, unless onLost is 'ignore'", async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const items = from.items();
    await items.next();
    await revokeLock(locks, 'items');
    expect(await captureError(items.next())).toBeInstanceOf(LockLostError);
    expect(from.source.steps.map((step) => step.split(' ')[0])).toEqual(['start', 'finally']);
    expect(await items.next()).toEqual({ done: true, value: undefined });

    const careless = from.careless();
    await careless.next();
    await revokeLock(locks, 'items');
    expect((await careless.next()).done).toBe(false);
    expect((await careless.next()).done).toBe(true);
  });
});

describe('a wall clock that jumps', () => {
  it('does not end a stream, because the lock is in doubt and not lost', async () => {
    let wall = Date.now();
    const clock = { ...systemClock, wall: () => wall };
    const useFactory = (): LockService => new LockService({ backend: new MemoryBackend() }, { clock });
    const app = await startApp({ providers: [Catalogue, { provide: LockService, useFactory }] });
    const items = app.get(Catalogue).items();
    await items.next();
    wall += 3_600_000;
    expect((await items.next()).done).toBe(false);
    expect((await items.next()).done).toBe(true);
  });
});

describe('an iterable that a promise resolves to', () => {
  it('keeps its other members, holds the lock from the call on, and cannot be iterated again', async () => {
    const [from, locks] = await startAppWith(Catalogue);
    const cursor = await from.cursor();
    expect(cursor).toBeInstanceOf(Cursor);
    expect([cursor.closed, cursor.close(), cursor.closed]).toEqual([false, true, true]);
    expect(await getQueueCounts(locks, 'items')).toEqual(held);
    for await (const _ of cursor);
    const again = async (): Promise<void> => {
      for await (const _ of cursor);
    };
    expect(await captureError(again())).toBeInstanceOf(LockLostError);
  });
});

describe('an iterator that a promise resolves to', () => {
  it('holds the lock until it is ended, even if its reader only calls next, as GraphQL does for a filter', async () => {
    const bus = new EventEmitter();
    @Injectable()
    class Orders {
      @Locked('orders')
      async paid(): Promise<AsyncIterableIterator<unknown>> {
        return on(bus, 'paid');
      }
    }
    const [orders, locks] = await startAppWith(Orders);
    const events = await orders.paid();
    const event = events.next();
    bus.emit('paid', 7);
    expect(await event).toEqual({ done: false, value: [7] });
    expect(await getQueueCounts(locks, 'orders')).toEqual(held);
    await events.return!();
    expect(await getQueueCounts(locks, 'orders')).toEqual(emptyQueue);
  });
});

let made: Readable;

async function* chunks(): AsyncGenerator<string> {
  for (let chunk = 0; chunk < 3; chunk += 1) {
    yield `chunk ${chunk}\n`;
    await flushEventLoop();
  }
}

function slow(): Readable {
  made = Readable.from(chunks());
  return made;
}

/** Returns a stream of one chunk that stays open until it is destroyed. */
function endless(): Readable {
  made = new Readable({ read() {} });
  made.push('chunk\n');
  return made;
}

@Controller()
class Files {
  @Get('file')
  @Locked('file')
  async file(): Promise<StreamableFile> {
    return new StreamableFile(slow());
  }

  @Get('endless')
  @Locked('file')
  async endless(): Promise<StreamableFile> {
    return new StreamableFile(endless());
  }

  @Locked('file')
  async web(): Promise<ReadableStream> {
    const source = endless();
    return new ReadableStream({ start: (chunks) => chunks.enqueue('chunk'), cancel: () => void source.destroy() });
  }

  @Get('observable')
  @Locked('file')
  observable(): Observable<StreamableFile> {
    return of(new StreamableFile(slow()));
  }

  @Get('intercepted')
  @UseInterceptors(LockInterceptor('file'))
  intercepted(): StreamableFile {
    return new StreamableFile(slow());
  }

  @Get('intercepted-endless')
  @UseInterceptors(LockInterceptor('file'))
  interceptedEndless(): StreamableFile {
    return new StreamableFile(endless());
  }
}

const files = { imports: [LockModule.forRoot()], controllers: [Files] };

describe('a streamed response', () => {
  it.each(['file', 'observable', 'intercepted'])('holds the lock until its end: %s', async (path) => {
    const get = await startHttpApp(files);
    const locks = get.app.get(LockService);
    const ends: { holders: number }[] = [];
    locks.subscribe(({ type }) => {
      if (type === 'released') ends.push({ holders: made.readableEnded ? 0 : 1 });
    });
    const answer = await get(`/${path}`);
    expect([answer.status, await answer.text()]).toEqual([200, 'chunk 0\nchunk 1\nchunk 2\n']);
    await until(() => ends.length > 0);
    expect(ends).toEqual([{ holders: 0 }]);
    expect(await getQueueCounts(locks, 'file')).toEqual(emptyQueue);
  });

  it.each(['endless', 'intercepted-endless'])('holds the lock until the client disconnects: %s', async (path) => {
    const get = await startHttpApp(files);
    const locks = get.app.get(LockService);
    const client = new AbortController();
    const answer = await get(`/${path}`, { signal: client.signal });
    await answer.body!.getReader().read();
    expect(await getQueueCounts(locks, 'file')).toEqual(held);
    client.abort();
    await until(async () => (await getQueueCounts(locks, 'file')).holders === 0);
    expect(made.destroyed).toBe(true);
  });

  it('is destroyed when the lock is lost, without an unhandled error if it has no reader', async () => {
    const [controller, locks] = await startAppWith(Files);
    await controller.endless();
    await revokeLock(locks, 'file');
    await until(() => made.destroyed);
    const failed = once((await controller.endless()).getStream().resume(), 'error');
    await revokeLock(locks, 'file');
    expect(await failed).toEqual([expect.any(LockLostError)]);

    const reader = (await controller.web()).getReader();
    await reader.read();
    const reading = captureError(reader.read());
    await revokeLock(locks, 'file');
    expect(await reading).toBeInstanceOf(LockLostError);
    await until(() => made.destroyed);
  });
});

describe('an iterator that is ended before a call of next has settled', () => {
  it('holds the lock until that call has settled', async () => {
    room = new CriticalSection();
    const [source, locks] = await startAppWith(Catalogue);
    const first = (await source.rooms())[Symbol.asyncIterator]();
    const asked = first.next();
    await until(() => room.entryCount === 1);
    expect(await first.return!()).toEqual({ done: true, value: undefined });
    expect(await getQueueCounts(locks, 'items')).toEqual(held);
    room.open();
    expect(await asked).toEqual({ done: false, value: 'left' });
    await until(async () => (await getQueueCounts(locks, 'items')).holders === 0);
    expect(await first.next()).toEqual({ done: true, value: undefined });
  });
});

it('for await accepts the iterable of a method that is not a generator', async () => {
  const [from] = await startAppWith(Catalogue);
  const seen: unknown[] = [];
  for await (const item of from.plain()) seen.push(item);
  expect(seen).toEqual(['items', 'items']);
});

it('a locked method that pipes a locked stream writes under its own lock', async () => {
  const [controller, locks] = await startAppWith(Files);
  const keys: unknown[] = [];
  const destination = new Writable({ write: (_chunk, _encoding, done) => (keys.push(keyNow()), done()) });
  await locks.run('reader', async () => pipeline((await controller.file()).getStream(), destination));
  expect(keys).toEqual(['reader', 'reader', 'reader']);
});

it('a locked method that only awaits the end of a locked stream sees its own lock', async () => {
  const [from, locks] = await startAppWith(Catalogue);
  const key = await locks.run('reader', async () => {
    const stream = await from.open(slow);
    return new Promise((resolve) => stream.on('end', () => resolve(keyNow())).resume());
  });
  expect(key).toBe('reader');
});

it('a stream with its own destroy() frees its key, even if that leaves a read pending', async () => {
  const [from, locks] = await startAppWith(Catalogue);
  const read = (): unknown => new Promise(() => undefined);
  const stream = await from.open(() => new Readable({ read, destroy: (error, done) => done(error) }));
  stream.read();
  stream.destroy();
  await flushEventLoop();
  expect(await getQueueCounts(locks, 'items')).toEqual(emptyQueue);
});

it('a stream that is returned after a loss is destroyed', async () => {
  const [from, locks] = await startAppWith(Catalogue);
  await expect(from.open(() => revokeLock(locks, 'items').then(endless))).rejects.toThrow(LockLostError);
  expect(made.destroyed).toBe(true);
});

it('the reader of a web stream learns of a loss before the source has stopped', async () => {
  room = new CriticalSection();
  const [from, locks] = await startAppWith(Catalogue);
  const stream = await from.open(() => new ReadableStream({ cancel: () => room.run() }));
  const reading = captureError(stream.getReader().read());
  await revokeLock(locks, 'items');
  const error = await Promise.race([reading, flushEventLoop()]);
  room.open();
  expect(error).toBeInstanceOf(LockLostError);
});

it('a nested call that waits for an open generator of its caller says so', async () => {
  class Lines {
    @Locked('lines', { reentrant: true })
    async *read(): AsyncGenerator<string> {
      yield 'line';
    }
  }
  const [lines, locks] = await startAppWith(Lines);
  const copying = locks.run('lines', async () => {
    for await (const line of lines.read()) await locks.run('lines', { reentrant: true, waitMs: 0 }, () => line);
  });
  await expect(copying).rejects.toThrow('a generator or a stream, read that to its end first');
});

it('a context that a lost generator has left behind does not keep its lock in memory', async () => {
  const [from, locks] = await startAppWith(Catalogue);
  const leftovers = new Map<WeakRef<object>, AsyncResource>();
  from.source.items = async function* () {
    leftovers.set(new WeakRef(LockService.current()!), new AsyncResource('connection'));
    yield await revokeLock(locks, 'items').then(flushEventLoop);
    return '';
  };
  for (let run = 0; run < 20; run += 1) await captureError(from.items().next());
  expect(await countKept([...leftovers.keys()])).toBeLessThan(leftovers.size / 2);
});
