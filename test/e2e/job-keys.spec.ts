import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { applyDecorators, Injectable, mixin } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { LeaderElection, Locked, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { CriticalSection, getStartupProblems, startApp } from '../support/applications/apps.js';

/** The innermost key that each run has held. */
let runs: (string | undefined)[];
beforeEach(() => {
  runs = [];
  jest.useFakeTimers({ now: new Date('2026-12-24T06:00:30Z') });
});

/** Returns an application with one job. The lowest decorator comes first. */
function createJob(decorators: readonly Function[], waitForCompletion = false) {
  @Injectable()
  class Catalog {
    @Cron('0 * * * * *', { waitForCompletion })
    @applyDecorators(...(decorators as MethodDecorator[]))
    async sync(): Promise<void> {
      runs.push(LockService.current()?.key);
    }
  }
  return { imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Catalog] };
}

async function runOneTick(...args: Parameters<typeof createJob>): Promise<typeof runs> {
  await startApp(createJob(...args));
  await jest.advanceTimersByTimeAsync(60_000);
  return runs;
}

const job = OnOneInstance({ key: 'sync' });

describe('@WithoutOverlapping', () => {
  it.each([
    ['the key of @OnOneInstance above it', [WithoutOverlapping(), job], 'sync'],
    ['the key of @OnOneInstance below it', [job, WithoutOverlapping()], 'sync'],
    ['the computed key of @OnOneInstance', [WithoutOverlapping(), OnOneInstance({ key: () => 'eu' })], 'eu'],
    ['its own key', [WithoutOverlapping({ key: 'own' }), job], 'own'],
    ['the name of its method', [WithoutOverlapping(), OnOneInstance()], 'Catalog.sync'],
    ['a key that a reentrant call shares', [Locked('sync', { reentrant: true }), WithoutOverlapping(), job], 'sync'],
  ])('locks %s', async (_name, decorators, key) => {
    expect(await runOneTick(decorators)).toEqual([key]);
  });

  it.each([
    ['below it', [Locked('sync'), WithoutOverlapping(), job]],
    ['below it, and waits', [Locked(['other', 'sync'], { reentrant: 'wait' }), WithoutOverlapping(), job]],
    ['above it', [WithoutOverlapping(), job, Locked('sync', { reentrant: true })]],
    ['beside its explicit key', [Locked('sync'), WithoutOverlapping({ key: 'sync' })]],
  ])('fails the start if @Locked has the same key %s', async (_name, decorators) => {
    expect(await getStartupProblems(createJob(decorators))).toEqual([
      expect.stringMatching(/^Catalog.sync locks "sync" twice.*Remove/),
    ]);
  });
});

describe('an override that repeats @WithoutOverlapping', () => {
  type Override = (callSuper: () => Promise<void>, locks: LockService) => unknown;

  async function startOverride(override: Override) {
    const section = new CriticalSection();
    class Base {
      @WithoutOverlapping()
      run(): Promise<void> {
        return section.run();
      }
    }
    class Between extends Base {
      @WithoutOverlapping()
      override run(): Promise<void> {
        return super.run();
      }
    }
    @Injectable()
    class Orders extends Between {
      @WithoutOverlapping()
      override async run(): Promise<void> {
        await override(() => super.run(), app.get(LockService));
      }
    }
    const app = await startApp({ imports: [LockModule.forRoot()], providers: [Orders] });
    return { orders: app.get(Orders), section };
  }

  it.each<[string, Override, number]>([
    ['awaits super', (callSuper) => callSuper(), 1],
    ['calls super under another lock', (callSuper, locks) => locks.run('catalog', callSuper), 1],
    ['does not await super', (callSuper) => void callSuper(), 1],
    ['calls super twice at once', (callSuper) => Promise.all([callSuper(), callSuper()]), 2],
  ])('runs the base method, one call at a time, if it %s', async (_name, override, count) => {
    const { orders, section } = await startOverride(override);
    const calls = [orders.run()];
    await jest.advanceTimersByTimeAsync(1_000);
    calls.push(orders.run());
    await jest.advanceTimersByTimeAsync(1_000);
    expect(section.entryCount).toBe(1);
    section.open();
    await Promise.all(calls);
    expect([section.entryCount, section.maxConcurrent]).toEqual([count, 1]);
  });

  it('does not let the base method enter itself if it has another key', async () => {
    const inner = jest.fn<() => Promise<void>>();
    class Base {
      @WithoutOverlapping({ key: 'base' })
      async run(): Promise<void> {
        await inner();
      }
    }
    @Injectable()
    class Orders extends Base {
      @WithoutOverlapping({ key: 'orders' })
      override run(): Promise<void> {
        return super.run();
      }
    }
    const orders = (await startApp({ imports: [LockModule.forRoot()], providers: [Orders] })).get(Orders);
    inner.mockImplementationOnce(() => Base.prototype.run.call(orders));
    await expect(orders.run()).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
  });

  it('is still refused if it calls itself', async () => {
    const override = jest.fn<Override>().mockImplementationOnce(() => orders.run());
    const { orders } = await startOverride(override);
    await expect(orders.run()).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
  });
});

describe('a class from useFactory', () => {
  @LeaderElection('poller')
  class Poller {
    onLeadershipAcquired(): void {}
  }

  it.each([
    ['@OnOneInstance', createJob([job]).providers[0]!],
    ['@WithoutOverlapping', createJob([WithoutOverlapping()]).providers[0]!],
    ['@OnOneInstance and @Locked', createJob([Locked('feed'), job]).providers[0]!],
    ['@LeaderElection', Poller],
  ])('with %s is not told to call run(), which every replica would do', async (_name, Class) => {
    const providers = [{ provide: Class, useFactory: () => new Class() }];
    const message = (await getStartupProblems({ imports: [LockModule.forRoot()], providers })).join();
    expect(message).toMatch(/inject its result into a separate class.*backgroundTasks/);
    expect(message).not.toContain('locks.run');
  });
});

it('a job with waitForCompletion can lock its own key', async () => {
  expect(await runOneTick([Locked('sync'), job], true)).toEqual(['sync']);
});

describe('a job in a class from mixin()', () => {
  function createMixin(decorators: readonly Function[]) {
    const metadata = createJob(decorators);
    return { ...metadata, providers: metadata.providers.map(mixin) };
  }

  it.each([OnOneInstance, WithoutOverlapping])('fails the start if %p has no key', async (Decorator) => {
    expect(await getStartupProblems(createMixin([Decorator()]))).toEqual([
      expect.stringMatching(/^Catalog\.sync: its class has another name in each process.*Set key/),
    ]);
  });

  it('runs with a key', async () => {
    await startApp(createMixin([WithoutOverlapping(), job]));
    await jest.advanceTimersByTimeAsync(60_000);
    expect(runs).toEqual(['sync']);
  });
});
