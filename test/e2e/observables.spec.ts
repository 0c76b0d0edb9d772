import { describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import {
  finalize,
  startWith,
  NEVER,
  EMPTY,
  firstValueFrom,
  from,
  isObservable,
  lastValueFrom,
  mergeAll,
  Observable,
  of,
} from 'rxjs';
import { Subject, toArray } from 'rxjs';
import { LockConfigError, Locked, LockLostError, LockService } from 'nestjs-locked';
import { LockNotAcquiredError } from 'nestjs-locked';
import {
  flushEventLoop,
  emptyQueue,
  captureError,
  held,
  revokeLock,
  advanceSeconds,
  getQueueCounts,
  CriticalSection,
  startAppWith,
  freezeTime,
  until,
} from '../support/applications/apps.js';
import { trackPromise } from '../support/backends/test-cluster.js';

let source: () => Observable<unknown> = () => EMPTY;
let calls = 0;
let room = new CriticalSection();

@Injectable()
class Feed {
  @Locked('feed')
  watch(): Observable<unknown> {
    calls += 1;
    return source();
  }

  @Locked('feed')
  async open(): Promise<Observable<unknown>> {
    calls += 1;
    return source();
  }

  // Without a declared return type, the compiler adds no metadata about it. So the call returns a promise.
  @Locked('feed')
  undeclared() {
    calls += 1;
    return source();
  }

  @Locked('feed')
  work(): Observable<unknown> {
    return room.run() as never;
  }

  @Locked((key: string) => key)
  keyed(_key: string): Observable<unknown> {
    calls += 1;
    return source();
  }

  @Locked('feed', { waitMs: 0 })
  impatient(): Observable<unknown> {
    return source();
  }

  @Locked('feed', { onLost: 'ignore' })
  careless(): Observable<unknown> {
    return source();
  }

  @Locked('feed', { onLost: 'ignore' })
  async openCareless(): Promise<Observable<unknown>> {
    return source();
  }

  @Locked('feed')
  undeclaredPromise() {
    calls += 1;
    return Promise.resolve(LockService.current()?.key);
  }
}

async function feedOf(made: () => Observable<unknown>): Promise<{ feed: Feed; locks: LockService }> {
  source = made;
  calls = 0;
  const [feed, locks] = await startAppWith(Feed);
  return { feed, locks };
}

/** Records what a subscriber receives, in order, and the state of the queue at that time. */
function record(observable: Observable<unknown>, locks: LockService) {
  const seen: unknown[] = [];
  const queues: Promise<unknown>[] = [];
  const note = (event: unknown): void => {
    seen.push(event);
    queues.push(getQueueCounts(locks, 'feed'));
  };
  const subscription = observable.subscribe({
    next: note,
    error: (error: unknown) => note(error),
    complete: () => note('complete'),
  });
  return { seen, queues: () => Promise.all(queues), subscription };
}

/** The ways in which a method returns an Observable, each with a call that flattens the result. */
const returned: Record<string, (feed: Feed) => Observable<unknown>> = {
  'an Observable': (feed) => feed.watch(),
  'a promise of an Observable': (feed) => from(feed.open()).pipe(mergeAll()),
  'an Observable that the method does not declare': (feed) =>
    from(feed.undeclared() as unknown as Promise<Observable<unknown>>).pipe(mergeAll()),
};

it('returns a plain promise if the method does not declare its return type', async () => {
  const { feed } = await feedOf(() => EMPTY);
  const result = feed.undeclaredPromise();
  // Otherwise, decorators above could take it for an Observable.
  expect(Object.getOwnPropertyNames(result)).toEqual([]);
  expect(await result).toBe('feed');
});

describe.each(Object.entries(returned))('%s', (_way, observe) => {
  it('holds the lock until its source completes, and completes after the release', async () => {
    const subject = new Subject<number>();
    const { feed, locks } = await feedOf(() => subject);
    const { seen, queues } = record(observe(feed), locks);
    await until(() => subject.observed);
    subject.next(1);
    await flushEventLoop();
    subject.next(2);
    subject.complete();
    await until(() => seen.length === 3);
    expect(seen).toEqual([1, 2, 'complete']);
    expect(await queues()).toEqual([held, held, emptyQueue]);
  });

  it('holds the lock until it is unsubscribed', async () => {
    const subject = new Subject<number>();
    const { feed, locks } = await feedOf(() => subject);
    const { seen, subscription } = record(observe(feed), locks);
    await until(() => subject.observed);
    subject.next(1);
    subscription.unsubscribe();
    expect(subject.observed).toBe(false);
    await until(async () => (await getQueueCounts(locks, 'feed')).holders === 0);
    expect(seen).toEqual([1]);
  });
});

describe('a method that returns an Observable', () => {
  it('acquires the lock for each subscription, and not before', async () => {
    const { feed, locks } = await feedOf(() => of(1, 2));
    const observable = feed.watch();
    expect(isObservable(observable)).toBe(true);
    await flushEventLoop();
    expect([calls, await getQueueCounts(locks, 'feed')]).toEqual([0, emptyQueue]);
    expect(await lastValueFrom(observable.pipe(toArray()))).toEqual([1, 2]);
    expect(await lastValueFrom(observable.pipe(toArray()))).toEqual([1, 2]);
    expect(calls).toBe(2);
  });

  it('can be followed at once by a call that does not wait', async () => {
    const { feed } = await feedOf(() => of(1));
    expect([await firstValueFrom(feed.watch()), await firstValueFrom(feed.impatient())]).toEqual([1, 1]);
  });

  it('releases the lock even if its teardown throws', async () => {
    const fail = (): never => {
      throw new Error('mine');
    };
    const { feed, locks } = await feedOf(() => NEVER.pipe(finalize(fail)));
    const subscription = feed.watch().subscribe();
    await flushEventLoop();
    expect(() => subscription.unsubscribe()).toThrow('mine');
    expect(await getQueueCounts(locks, 'feed')).toEqual(emptyQueue);
  });

  it('does not take the emitted promise of a locked method for a stream', async () => {
    const { feed, locks } = await feedOf(() => of(promise));
    const promise: Promise<unknown> = feed.undeclaredPromise();
    await lastValueFrom(feed.watch());
    expect(await getQueueCounts(locks, 'feed')).toEqual(emptyQueue);
  });

  it('runs an emitted generator under the lock, even if the consumer reads it in the notification', async () => {
    async function* generate(): AsyncGenerator {
      yield LockService.current()?.key;
    }
    const { feed } = await feedOf(() => of(generate()));
    expect(await lastValueFrom((feed.watch() as Observable<AsyncGenerator>).pipe(mergeAll()))).toBe('feed');
  });

  it('runs its teardown under the lock if its consumer unsubscribes in a notification', async () => {
    const keys: unknown[] = [];
    const noteKey = (): unknown => keys.push(LockService.current()?.key);
    const { feed } = await feedOf(() => NEVER.pipe(startWith(1), finalize(noteKey)));
    await firstValueFrom(feed.watch());
    expect(keys).toEqual(['feed']);
  });

  it('leaves the queue and is not called if it is unsubscribed while it waits', async () => {
    const { feed, locks } = await feedOf(() => of(1));
    const other = await locks.acquire('feed');
    const { seen, subscription } = record(feed.watch(), locks);
    await until(async () => (await getQueueCounts(locks, 'feed')).waiters === 1);
    subscription.unsubscribe();
    await until(async () => (await getQueueCounts(locks, 'feed')).waiters === 0);
    await other.release();
    await flushEventLoop();
    expect([calls, seen, await getQueueCounts(locks, 'feed')]).toEqual([0, [], emptyQueue]);
  });

  it('releases the lock and is not called if it is unsubscribed in the turn of the grant', async () => {
    const { feed, locks } = await feedOf(() => of(1));
    const events: string[] = [];
    locks.subscribe(({ type }) => void events.push(type));
    const { seen, subscription } = record(feed.watch(), locks);
    subscription.unsubscribe();
    await until(() => events.includes('released'));
    expect([calls, seen, events]).toEqual([0, [], ['acquired', 'released']]);
  });

  it('reports its own errors and those of the lock through the Observable', async () => {
    const thrown = new Error('mine');
    const { feed, locks } = await feedOf(() => {
      throw thrown;
    });
    expect(await captureError(lastValueFrom(feed.watch()))).toBe(thrown);
    expect(await getQueueCounts(locks, 'feed')).toEqual(emptyQueue);
    calls = 0;
    const other = await locks.acquire('feed');
    expect(await captureError(lastValueFrom(feed.impatient()))).toBeInstanceOf(LockNotAcquiredError);
    await other.release();
    expect(await captureError(lastValueFrom(feed.keyed('')))).toBeInstanceOf(LockConfigError);
    expect(await captureError(lastValueFrom(new Feed().watch()))).toBeInstanceOf(LockConfigError);
    expect(calls).toBe(0);
  });
});

describe('an Observable whose lock is lost', () => {
  it("continues to its end if onLost is 'ignore'", async () => {
    const subject = new Subject<number>();
    const { feed, locks } = await feedOf(() => subject);
    const { seen } = record(feed.careless(), locks);
    await until(() => subject.observed);
    await revokeLock(locks, 'feed');
    subject.next(1);
    subject.complete();
    await until(() => seen.length === 2);
    expect(seen).toEqual([1, 'complete']);
  });

  it('fails if it is subscribed to after the loss, and does not delay a shutdown', async () => {
    freezeTime();
    const { feed, locks } = await feedOf(() => of(1));
    const observable = await feed.open();
    await revokeLock(locks, 'feed');
    const draining = trackPromise(locks.drain());
    await advanceSeconds(1);
    expect(draining.state).toBe('fulfilled');
    expect(await captureError(lastValueFrom(observable))).toBeInstanceOf(LockLostError);
  });
});

describe('a promise of an Observable', () => {
  it('holds the lock from the call until its subscriptions have ended, and fails after that', async () => {
    const subject = new Subject<number>();
    const { feed, locks } = await feedOf(() => subject);
    const observable = await feed.open();
    expect(await getQueueCounts(locks, 'feed')).toEqual(held);
    const both = [record(observable, locks), record(observable, locks)];
    subject.next(1);
    both[0]!.subscription.unsubscribe();
    await flushEventLoop();
    expect(await getQueueCounts(locks, 'feed')).toEqual(held);
    subject.next(2);
    both[1]!.subscription.unsubscribe();
    await until(async () => (await getQueueCounts(locks, 'feed')).holders === 0);
    expect(both.map(({ seen }) => seen)).toEqual([[1], [1, 2]]);
    expect(await captureError(firstValueFrom(observable))).toBeInstanceOf(LockLostError);
    expect(subject.observed).toBe(false);
  });

  it("fails after the release even if onLost is 'ignore'", async () => {
    const { feed } = await feedOf(() => of(1));
    const observable = await feed.openCareless();
    expect(await lastValueFrom(observable)).toBe(1);
    expect(await captureError(lastValueFrom(observable))).toBeInstanceOf(LockLostError);
  });
});

describe('an Observable of a promise', () => {
  it('holds the lock until the promise has settled, even if it is unsubscribed', async () => {
    room = new CriticalSection();
    const { feed, locks } = await feedOf(() => EMPTY);
    const first = record(feed.work(), locks);
    await until(() => room.entryCount === 1);
    first.subscription.unsubscribe();
    const second = record(feed.work(), locks);
    await until(async () => (await getQueueCounts(locks, 'feed')).waiters === 1);
    room.open();
    await until(() => second.seen.length > 0);
    expect([room.entryCount, room.maxConcurrent, first.seen]).toEqual([2, 1, []]);
    await until(async () => (await getQueueCounts(locks, 'feed')).holders === 0);
  });
});
