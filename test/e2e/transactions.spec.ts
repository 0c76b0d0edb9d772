import { Readable } from 'node:stream';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, type Provider, UseInterceptors } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { Observable, of } from 'rxjs';
import {
  LockConfigError,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OnOneInstance,
  type TransactionRunner,
  WithoutOverlapping,
} from 'nestjs-locked';
import { NoopLockService, TestingBackend } from 'nestjs-locked/testing';
import { LogCollector, getStartupProblems, startHttpApp, startApp } from '../support/applications/apps.js';

let steps: string[] = [];
/** Writes down when transactions begin and end. */
const transactions: TransactionRunner = {
  assertNotInTransaction: () => undefined,
  run: async (_lock, body) => {
    steps.push('begin');
    try {
      const value = await body();
      steps.push('commit');
      return value;
    } catch (error) {
      steps.push('rollback');
      throw error;
    }
  },
};
const imports = [LockModule.forRoot({ transactions })];

beforeEach(() => {
  steps = [];
});

describe('a method with transaction: true', () => {
  it('fails the start if its result does not end with the method', async () => {
    @Injectable()
    class Reports {
      @Locked('report', { transaction: true })
      rows(): Observable<number> {
        return of(1);
      }

      @Locked('report', { transaction: true })
      async *lines(): AsyncGenerator<string> {
        yield 'line';
      }
    }
    expect(await getStartupProblems({ imports, providers: [Reports] })).toEqual([
      'Reports.rows: with transaction: true, the method must return a promise',
      'Reports.lines: with transaction: true, the method must return a promise',
    ]);
  });

  it.each([
    ['a stream', () => Readable.from(['row'])],
    ['an Observable', () => of(1)],
  ])('is rolled back if its promise resolves with %s', async (_name, result) => {
    @Injectable()
    class Reports {
      @Locked('report', { transaction: true })
      async read(): Promise<unknown> {
        return result();
      }
    }
    const app = await startApp({ imports, providers: [Reports] });
    await expect(app.get(Reports).read()).rejects.toBeInstanceOf(LockConfigError);
    expect(steps).toEqual(['begin', 'rollback']);
  });
});

describe('an object as the option transaction', () => {
  const transaction = { isolationLevel: 'SERIALIZABLE' } as const;

  it('fails the start without the option transactions', async () => {
    @Controller()
    class Orders {
      @Locked('order', { transaction })
      async pay(): Promise<void> {}

      @Get()
      @UseInterceptors(LockInterceptor('orders', { transaction }))
      async list(): Promise<void> {}
    }
    const problems = await getStartupProblems({ imports: [LockModule.forRoot()], controllers: [Orders] });
    expect(problems.toSorted()).toEqual([
      expect.stringMatching(/^LockInterceptor in \w+ has transaction: true, but its LockModule has no option/),
      expect.stringMatching(/^Orders\.pay in \w+ has transaction: true, but its LockModule has no option/),
    ]);
  });

  it('fails the start if it has an invalid option', async () => {
    @Injectable()
    class Orders {
      @Locked('order', { transaction: { timeoutMs: 0 } })
      async pay(): Promise<void> {}
    }
    expect(await getStartupProblems({ imports, providers: [Orders] })).toEqual([
      expect.stringMatching(/^Orders\.pay: timeoutMs must be a whole number/),
    ]);
  });
});

describe('transaction: true without the option transactions', () => {
  @Injectable()
  class Orders {
    @Locked('order', { transaction: { isolationLevel: 'SERIALIZABLE' } })
    async pay(work: () => unknown = () => undefined): Promise<string> {
      await work();
      return 'paid';
    }
  }

  it('fails the start with an error that shows fence()', async () => {
    expect(await getStartupProblems({ imports: [LockModule.forRoot()], providers: [Orders] })).toEqual([
      expect.stringMatching(/^Orders\.pay .*fromTransactionHost\(txHost\).*await fence\(manager\)/),
    ]);
  });

  const build = (...modules: typeof imports) => Test.createTestingModule({ imports: modules, providers: [Orders] });

  it.each([
    ['TestingBackend', () => build(LockModule.forRoot({ backend: new TestingBackend() }))],
    [
      'NoopLockService',
      () => build(LockModule.forRoot()).overrideProvider(LockService).useValue(new NoopLockService()),
    ],
    [
      'a mock of LockService',
      () => build(LockModule.forRoot()).overrideProvider(LockService).useValue({ run: jest.fn() }),
    ],
    ['useMocker', () => build().useMocker(() => ({ run: jest.fn() }))],
  ])('just runs the body with %s', async (_name, createBuilder) => {
    const module = await (await createBuilder().compile()).init();
    expect(await module.get(Orders).pay()).toBe('paid');
    await module.close();
  });

  it('fails with TestingBackend if the lock is lost, as a transaction would', async () => {
    const backend = new TestingBackend();
    const app = await startApp({ imports: [LockModule.forRoot({ backend })], providers: [Orders] });
    await expect(app.get(Orders).pay(() => backend.revoke('order'))).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });
});

describe('the method emit of EventEmitter2', () => {
  it('is left alone', async () => {
    const app = await startApp({ imports: [EventEmitterModule.forRoot(), ...imports] });
    expect(Object.hasOwn(app.get(EventEmitter2), 'emit')).toBe(false);
  });
});

describe('a decorator above @Locked', () => {
  type Method = (this: unknown, ...args: unknown[]) => Promise<unknown>;
  const replace =
    (wrap: (method: Method) => Method): MethodDecorator =>
    (_target, _name, descriptor: PropertyDescriptor) => {
      descriptor.value = wrap(descriptor.value as Method);
    };
  const Wrapped = replace(
    (method) =>
      function (...args) {
        return method.apply(this, args);
      },
  );
  const Proxied = replace((method) => new Proxy(method, {}));

  // The integration tests of the ORMs use the real packages.
  class TransactionHost {
    withoutTransaction(): void {}
  }
  const dataSource = { provide: 'DataSource', useFactory: async () => ({ '@transactional/data-source': 'default' }) };

  /** Starts an application with the providers, and returns the methods for which the start-up check has warned. */
  async function warnedFor(...providers: Provider[]): Promise<string[]> {
    const log = new LogCollector();
    await startApp({ imports: [LockModule.forRoot()], providers }, log);
    return log.warnings.flatMap((warning) => warning.match(/(?<=\w\.)\w+(?=: a decorator above)/g) ?? []);
  }

  it('sees an async method as an async function, which @CreateRequestContext() of MikroORM 7 requires', () => {
    class Wallet {
      @Locked('b')
      @Locked('a')
      async deposit(): Promise<void> {}

      @Locked('a')
      withdraw(): Promise<void> {
        return Promise.resolve();
      }
    }
    expect(Wallet.prototype.deposit.constructor.name).toBe('AsyncFunction');
    expect(Wallet.prototype.withdraw.constructor.name).toBe('Function');
  });

  it('counts as a transaction of nestjs-cls if it is a Proxy, unless one stands below the lock decorator', async () => {
    @Injectable()
    class Wallet {
      @Proxied
      @Locked('a')
      async wrong(): Promise<void> {}

      @Proxied
      @Locked('a')
      @Proxied
      async right(): Promise<void> {}

      @Wrapped
      @Locked('a')
      async measured(): Promise<void> {}
    }
    expect(await warnedFor(Wallet, TransactionHost)).toEqual(['wrong']);
    expect(await warnedFor(Wallet)).toEqual([]);
  });

  it('may be a transaction if the application has a DataSource of typeorm-transactional', async () => {
    class Account {
      @Wrapped
      @Locked('a')
      async inherited(): Promise<void> {}
    }

    @Injectable()
    class Wallet extends Account {
      @Wrapped
      @Locked('b')
      @Locked('a')
      async twice(): Promise<void> {}

      @Locked('b')
      @Wrapped
      @Locked('a')
      async between(): Promise<void> {}

      @Locked('b')
      @Locked('a')
      @Wrapped
      async right(): Promise<void> {}

      @Timeout(600_000)
      @OnOneInstance()
      @WithoutOverlapping()
      @Locked('a')
      @Wrapped
      async job(): Promise<void> {}
    }
    expect(await warnedFor(Wallet, dataSource)).toEqual(['twice', 'between', 'inherited']);
    expect(await warnedFor(Wallet)).toEqual([]);
  });
});

describe('LockInterceptor with transaction: true', () => {
  @Controller()
  @UseInterceptors(LockInterceptor('orders', { transaction: true }))
  class OrderController {
    @Get('done')
    async done(): Promise<string> {
      steps.push('done');
      return 'done';
    }

    @Get('fails')
    async fails(): Promise<string> {
      throw new Error('out of stock');
    }
  }

  it('commits after the handler, and rolls back if it fails', async () => {
    const client = await startHttpApp({ imports, controllers: [OrderController] });
    expect(await (await client('/done')).text()).toBe('done');
    expect((await client('/fails')).status).toBe(500);
    expect(steps).toEqual(['begin', 'done', 'commit', 'begin', 'rollback']);
  });

  it('fails the start without the option transactions', async () => {
    expect(await getStartupProblems({ imports: [LockModule.forRoot()], controllers: [OrderController] })).toEqual([
      expect.stringMatching(/^LockInterceptor in \w+ has transaction: true, but its LockModule has no option/),
    ]);
  });

  it('sends what the Observable of onBusy emits', async () => {
    @Controller()
    class RateController {
      @Get()
      @UseInterceptors(LockInterceptor('rates', { transaction: true, onBusy: () => of('cached') }))
      async read(): Promise<string> {
        return 'computed';
      }
    }
    const client = await startHttpApp({ imports, controllers: [RateController] });
    await client.app.get(LockService).acquire('rates');
    expect(await (await client('/')).text()).toBe('cached');
  });
});
