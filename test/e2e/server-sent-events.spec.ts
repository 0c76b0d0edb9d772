import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  type MessageEvent,
  type NestInterceptor,
  type Provider,
  Scope,
  Sse,
  type Type,
  UseInterceptors,
} from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { endWith, from, lastValueFrom, Observable, of, Subject, takeUntil } from 'rxjs';
import { Locked, LockModule, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { emptyQueue, getQueueCounts, held, LogCollector, startHttpApp, until } from '../support/applications/apps.js';

type Events = Observable<MessageEvent>;

/** Replaces the result of a method, as the decorators for tracing and retries do. */
function MapResult(convert: (events: Events) => unknown): MethodDecorator {
  return (_target, _name, descriptor: PropertyDescriptor) => {
    const method = descriptor.value;
    descriptor.value = function (...args: unknown[]) {
      return convert(method.apply(this, args));
    };
    for (const key of Reflect.getMetadataKeys(method))
      Reflect.defineMetadata(key, Reflect.getMetadata(key, method), descriptor.value);
  };
}

const produce = jest.fn<() => Events>();
beforeEach(() => void produce.mockReset().mockReturnValue(of({ data: 'news' })));

@Controller()
class Feeds {
  @Sse('observable')
  @Locked('feed')
  observable(): Observable<MessageEvent> {
    return produce();
  }

  @Sse('promise')
  @Locked('feed')
  async promise(): Promise<Events> {
    return produce();
  }

  @Sse('traced')
  @MapResult(async (events) => events)
  @Locked('feed')
  traced(): Observable<MessageEvent> {
    return produce();
  }

  @Sse('piped')
  @MapResult((events) => events.pipe(endWith({ data: 'end' })))
  @Locked('feed')
  piped(): Observable<MessageEvent> {
    return produce();
  }

  @Sse('skip')
  @Locked('feed', { onBusy: 'skip' })
  skip(): Observable<MessageEvent | undefined> {
    return produce();
  }

  @Sse('fallback')
  @Locked('feed', { onBusy: (): MessageEvent => ({ data: 'busy' }) })
  fallback(): Observable<MessageEvent> {
    return produce();
  }

  @Sse('stacked')
  @Locked('other')
  @Locked('feed')
  stacked(): Observable<MessageEvent> {
    return produce();
  }
}

async function start(waitMs: number, controller: Type = Feeds, providers: Provider[] = []) {
  const log = new LogCollector();
  const backend = new TestingBackend();
  const imports = [LockModule.forRoot({ backend, waitMs })];
  const get = await startHttpApp({ imports, controllers: [controller], providers }, log);
  const locks = get.app.get(LockService);
  const untilWaiting = async (count: number): Promise<void> => {
    await until(async () => (await getQueueCounts(locks, 'feed')).waiters === count);
    // If Nest has started the timer that sends the headers, that timer fires before this one.
    await sleep(0);
  };
  return { backend, get, locks, log, untilWaiting };
}

describe.each(['/observable', '/promise', '/traced'])('a locked @Sse method (%s)', (path) => {
  it('responds with 423 after a wait for a busy key', async () => {
    const { get, locks, log } = await start(50);
    await locks.acquire('feed');
    const response = await get(path);
    expect([response.status, response.headers.has('retry-after'), log.errors]).toEqual([423, true, []]);
    expect(produce).not.toHaveBeenCalled();
  });

  it('responds with 503 if the locks close during its wait', async () => {
    const { get, locks, untilWaiting } = await start(Infinity);
    await locks.acquire('feed');
    const response = get(path);
    await untilWaiting(1);
    await locks.close();
    expect((await response).status).toBe(503);
  });

  it('sends its headers before the first event, and holds the lock until the last one', async () => {
    const { get, locks } = await start(0);
    const events = new Subject<MessageEvent>();
    produce.mockReturnValue(events);
    const response = await get(path);
    expect(await getQueueCounts(locks, 'feed')).toEqual(held);
    events.next({ data: 'news' });
    events.complete();
    expect(await response.text()).toContain('data: news');
    expect(await getQueueCounts(locks, 'feed')).toEqual(emptyQueue);
  });

  it('leaves the queue with its client', async () => {
    const { get, locks, log, untilWaiting } = await start(Infinity);
    await locks.acquire('feed');
    const client = new AbortController();
    const response = get(path, { signal: client.signal }).catch(() => undefined);
    await untilWaiting(1);
    client.abort();
    await Promise.all([response, untilWaiting(0)]);
    expect(log.errors).toEqual([]);
  });
});

describe('a locked @Sse method that returns an Observable', () => {
  it('loses no event that its Subject emits without waiting for I/O', async () => {
    const { get } = await start(0);
    produce.mockImplementation(() => {
      const events = new Subject<MessageEvent>();
      from(Promise.resolve({ data: 'cached' })).subscribe(events);
      return events;
    });
    expect(await (await get('/observable')).text()).toContain('data: cached');
  });

  it.each([
    ['/skip', []],
    ['/fallback', ['data: busy']],
  ])('follows onBusy (%s)', async (path, lines) => {
    const { get, locks, log } = await start(0);
    await locks.acquire('feed');
    const response = await get(path);
    expect([response.status, (await response.text()).match(/^data.*/gm) ?? [], log.errors]).toEqual([200, lines, []]);
  });

  it('returns an Observable to a direct caller, even one that passes more arguments', async () => {
    const feeds = (await start(0)).get.app.get(Feeds);
    const results = [feeds.observable(), ...[7, { id: 7 }].map(feeds.observable, feeds)];
    for (const events of results) expect(await lastValueFrom(events)).toEqual({ data: 'news' });
  });

  it('returns an Observable to a decorator above it', async () => {
    const { get } = await start(0);
    expect((await (await get('/piped')).text()).match(/^data.*/gm)).toEqual(['data: news', 'data: end']);
  });

  it('sends an error event if it does not get a second lock', async () => {
    const { backend, get, locks, untilWaiting } = await start(Infinity);
    const other = await backend.hold('feed');
    const response = await get('/stacked');
    await untilWaiting(1);
    for (const waiter of (await locks.inspect('feed')).waiters) await locks.forceRelease('feed', waiter);
    expect([response.status, await response.text()]).toEqual([200, expect.stringContaining('event: error')]);
    await other.release();
  });

  it.each(['method', 'class', 'application', 'request'])(
    'leaves the queue if an interceptor of the %s unsubscribes',
    async (owner) => {
      const timeouts = new Subject<void>();
      const interceptor: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(takeUntil(timeouts)) };
      const at = (...owners: string[]) => (owners.includes(owner) ? [interceptor] : []);

      @Controller()
      @UseInterceptors(...at('class'))
      class News {
        @Sse()
        @UseInterceptors(...at('method'))
        @Locked('feed')
        get(): Observable<MessageEvent> {
          return produce();
        }
      }
      const scope = owner === 'request' ? Scope.REQUEST : Scope.DEFAULT;
      const providers = at('application', 'request').map((each) => ({
        provide: APP_INTERCEPTOR,
        useFactory: () => each,
        scope,
      }));
      const { get, locks, untilWaiting } = await start(Infinity, News, providers);
      await locks.acquire('feed');
      const response = await get('/');
      await untilWaiting(1);
      timeouts.next();
      await response.text();
      expect(await getQueueCounts(locks, 'feed')).toEqual(held);
    },
  );
});
