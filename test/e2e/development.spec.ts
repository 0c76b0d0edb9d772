import { EventEmitter, once } from 'node:events';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, Module, type Type, UseInterceptors } from '@nestjs/common';
import { PROPERTY_DEPS_METADATA } from '@nestjs/common/constants.js';
import { LazyModuleLoader, ModulesContainer } from '@nestjs/core';
import { Cron, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobScheduler,
  LeaderElection,
  LockConfigError,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { from, lastValueFrom, Observable } from 'rxjs';
import { captureError, closeApp, CriticalSection, LogCollector, startApp } from '../support/applications/apps.js';
import { createDeepMock } from '../support/applications/create-deep-mock.js';

describe('a module with LockModule whose providers Nest creates again', () => {
  it('keeps one backend and one lock service for each application, and closes the backend', async () => {
    const events: string[] = [];
    const useFactory = async () => {
      events.push('create');
      return { backend: Object.assign(new MemoryBackend(), { close: async () => void events.push('close') }) };
    };
    const lockModule = LockModule.forRootAsync({ useFactory });
    // The providers in a second module stand for those that Nest 10 and 11.1 create again for a lazy module.
    @Module({ providers: lockModule.providers ?? [] })
    class LazyModule {}

    const services = new Set<LockService>();
    for (let count = 0; count < 2; count += 1) {
      const app = await startApp({ imports: [lockModule] });
      services.add(app.get(LockService));
      services.add((await app.get(LazyModuleLoader).load(() => LazyModule, { logger: false })).get(LockService));
      await app.close();
    }
    expect(events).toEqual(['create', 'close', 'create', 'close']);
    expect(services.size).toBe(2);
  });
});

@Injectable()
class Orders {
  readonly section = new CriticalSection();

  @Locked('order', { waitMs: 0 })
  async ship(): Promise<string | undefined> {
    await this.section.run();
    return LockService.current()?.key;
  }

  @Locked('order')
  async pay(): Promise<string> {
    return 'paid';
  }
}

@Controller()
class OrderController {
  @Get()
  @UseInterceptors(LockInterceptor('order'))
  ship(): string | undefined {
    return LockService.current()?.key;
  }
}

@Injectable()
class Reports {
  readonly section = new CriticalSection();

  @Cron('0 6 * * *')
  @OnOneInstance()
  @WithoutOverlapping()
  async send(): Promise<void> {
    await this.section.run();
  }
}

@Injectable()
@LeaderElection('relay')
class Relay {
  onLeadershipAcquired(): void {}
}

function compileWithMock(type: Type, createMock: () => object, log = new LogCollector()): Promise<TestingModule> {
  const metadata = type === OrderController ? { controllers: [type] } : { providers: [type] };
  return Test.createTestingModule(metadata).useMocker(createMock).setLogger(log).compile();
}

describe.each<[string, () => object]>([
  ['an empty object', () => ({})],
  ['methods that return nothing', () => ({ run: jest.fn(), runAsLeader: jest.fn() })],
  ['a deep mock', createDeepMock],
])('useMocker with %s', (_name, createMock) => {
  it('runs a locked method under a lock', async () => {
    const orders = (await compileWithMock(Orders, createMock)).get(Orders);
    const shipping = orders.ship();
    expect(await captureError(orders.ship())).toMatchObject({ code: 'LOCK_NOT_ACQUIRED' });
    orders.section.open();
    expect([await shipping, await orders.pay()]).toEqual(['order', 'paid']);
  });

  it('runs a handler with a LockInterceptor', async () => {
    const app = (await compileWithMock(OrderController, createMock)).createNestApplication();
    try {
      await app.listen(0, '127.0.0.1');
      expect(await (await fetch(await app.getUrl())).text()).toBe('order');
    } finally {
      await closeApp(app);
    }
  });

  it('runs a job, and skips a run that overlaps', async () => {
    const module = await (await compileWithMock(Reports, createMock)).init();
    const reports = module.get(Reports);
    const sending = reports.send();
    await reports.send();
    reports.section.open();
    await sending;
    expect(reports.section.entryCount).toBe(1);
    await module.close();
  });

  it('starts a module with a leader, and logs no error', async () => {
    const log = new LogCollector();
    const module = await (await compileWithMock(Relay, createMock, log)).init();
    await module.close();
    expect(log.errors).toEqual([]);
  });
});

it.each<[string, (token: Type) => object]>([
  ['empty objects', () => ({})],
  ['deep mocks', createDeepMock],
  ['stubs of their classes', (token) => (token === ModulesContainer ? Object.create(token.prototype) : {})],
])('each decorator works in a class whose injected properties are %s', async (_name, createMock) => {
  const create = <Unit extends object>(type: Type<Unit>): Unit => {
    const unit = new type();
    for (const property of Reflect.getMetadata(PROPERTY_DEPS_METADATA, type))
      Reflect.set(unit, property.key, createMock(property.type));
    return unit;
  };
  const reports = create(Reports);
  reports.section.open();
  await reports.send();
  create(Relay).onLeadershipAcquired();
  expect([reports.section.entryCount, await create(Orders).pay()]).toEqual([1, 'paid']);
});

describe('useMocker', () => {
  afterEach(() => void (process.env['NODE_ENV'] = 'test'));

  it('does not run the method if the mock rejects', async () => {
    const error = new Error('busy');
    const orders = (await compileWithMock(Orders, () => ({ run: () => Promise.reject(error) }))).get(Orders);
    expect(await captureError(orders.ship())).toBe(error);
    expect(orders.section.entryCount).toBe(0);
  });

  it('runs the method once if the mock calls it and returns nothing', async () => {
    const run = (_keys: unknown, _options: unknown, body: () => unknown): void => void body();
    const orders = (await compileWithMock(Orders, () => ({ run }))).get(Orders);
    orders.section.open();
    await orders.ship();
    expect(orders.section.entryCount).toBe(1);
  });

  it('reads a stream under a lock that the mock has made', async () => {
    @Injectable()
    class Prices {
      @Locked('prices')
      watch(): Observable<number> {
        return from(Promise.resolve(7));
      }

      @Locked('prices')
      async *list(): AsyncGenerator<number> {
        yield 8;
      }
    }
    const lock = { key: 'prices', signal: new AbortController().signal };
    const run = (_keys: unknown, _options: unknown, body: (lock: object) => unknown): unknown => body(lock);
    const prices = (await compileWithMock(Prices, () => ({ run }))).get(Prices);
    expect([await lastValueFrom(prices.watch()), await lastValueFrom(from(prices.list()))]).toEqual([7, 8]);
  });

  it('does not run the method in production', async () => {
    const orders = (await compileWithMock(Orders, () => ({}))).get(Orders);
    process.env['NODE_ENV'] = 'production';
    expect(await captureError(orders.pay())).toBeInstanceOf(LockConfigError);
  });
});

describe('a job whose lock service is overridden with a mock', () => {
  afterEach(() => void (process.env['NODE_ENV'] = 'test'));

  @Injectable()
  class Invoices {
    readonly events = new EventEmitter();

    @Cron('* * * * * *', { name: 'invoices' })
    @OnOneInstance()
    send(): void {
      this.events.emit('sent', 'invoice');
    }
  }

  function compile(mock = {}, provider: Type = Invoices, log = new LogCollector()): Promise<TestingModule> {
    return Test.createTestingModule({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot()],
      providers: [provider],
    })
      .overrideProvider(LockService)
      .useValue(mock)
      .setLogger(log)
      .compile();
  }

  it('runs its ticks', async () => {
    const module = await (await compile()).init();
    expect(await once(module.get(Invoices).events, 'sent')).toEqual(['invoice']);
    await module.close();
  });

  it('runs a timeout at once in each application that shares the mock', async () => {
    let runCount = 0;
    @Injectable()
    class Warmup {
      @Timeout(1_000)
      @OnOneInstance()
      run(): void {
        runCount += 1;
      }
    }
    const mock = {};
    for (const expected of [1, 2]) {
      const module = await compile(mock, Warmup);
      jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
      try {
        await module.init();
        jest.advanceTimersByTime(1_000);
        expect(runCount).toBe(expected);
      } finally {
        jest.useRealTimers();
        await module.close();
      }
    }
  });

  it('warns outside of tests, because every replica runs each tick', async () => {
    const log = new LogCollector();
    const module = await compile({}, Invoices, log);
    process.env['NODE_ENV'] = 'staging';
    await (await module.init()).close();
    expect(log.warnings.filter((text) => text.includes('is not a LockService'))).toHaveLength(1);
  });

  it('refuses a job of JobScheduler in production, because it would never run', async () => {
    const module = await compile();
    process.env['NODE_ENV'] = 'production';
    const setting = module.get(JobScheduler).set('report', { cron: '0 3 * * *' }, () => undefined);
    expect(await captureError(setting)).toBeInstanceOf(LockConfigError);
  });

  it('fails the start in production, because every replica would run each tick', async () => {
    const module = await compile();
    process.env['NODE_ENV'] = 'production';
    try {
      expect(await captureError(module.init())).toBeInstanceOf(LockConfigError);
    } finally {
      await module.get(SchedulerRegistry).getCronJob('invoices').stop();
    }
  });
});
