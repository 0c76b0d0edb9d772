import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import { Injectable, type Provider } from '@nestjs/common';
import { Timeout } from '@nestjs/schedule';
import {
  Locked,
  LockInterceptor,
  LockManager,
  LockModule,
  type LockModuleOptions,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LogCollector, getStartupProblems, startApp } from '../support/applications/apps.js';

const transaction = new AsyncLocalStorage<true>();
const imports = [LockModule.forRoot({ isInTransaction: () => transaction.getStore() === true })];

describe('a lock inside a transaction', () => {
  const REFUSAL = 'Lock "order" was requested inside an open transaction';

  @Injectable()
  class Orders {
    @Locked('order')
    async pay(): Promise<string> {
      return 'paid';
    }
  }

  it('is refused, and logged once with the name of its method', async () => {
    const log = new LogCollector();
    const app = await startApp({ imports, providers: [Orders] }, log);
    const call = app.get(LockService).run('outer', () => transaction.run(true, () => app.get(Orders).pay()));
    await expect(call).rejects.toThrow(REFUSAL);
    expect(await app.get(Orders).pay()).toBe('paid');
    expect(log.errors).toEqual([expect.stringContaining(`Orders.pay: ${REFUSAL}`)]);
  });

  it('is refused and logged by runWithReservation too', async () => {
    const log = new LogCollector();
    const locks = (await startApp({ imports }, log)).get(LockService);
    await locks.reserve('order', { owner: 'ann', ttlMs: 600_000 });
    const pay = (): Promise<string> => locks.runWithReservation({ key: 'order', owner: 'ann' }, () => 'paid');
    await expect(transaction.run(true, pay)).rejects.toThrow(REFUSAL);
    expect(await pay()).toBe('paid');
    expect(log.errors).toEqual([expect.stringContaining(REFUSAL)]);
  });

  class Options implements LockModuleOptions {
    readonly #transaction = transaction;

    isInTransaction(): boolean {
      return this.#transaction.getStore() === true;
    }
  }

  it.each([
    ['forRoot', () => LockModule.forRoot(new Options())],
    ['forRootAsync', () => LockModule.forRootAsync({ useFactory: () => new Options() })],
  ])('is refused and logged if isInTransaction is a method of the options of %s', async (_name, createModule) => {
    const log = new LogCollector();
    const orders = (await startApp({ imports: [createModule()], providers: [Orders] }, log)).get(Orders);
    await expect(transaction.run(true, () => orders.pay())).rejects.toThrow(REFUSAL);
    expect(await orders.pay()).toBe('paid');
    expect(log.errors).toEqual([expect.stringContaining(REFUSAL)]);
  });

  it('is refused if isInTransaction is a method of the options of LockManager', async () => {
    const locks = new LockManager(Object.assign(new Options(), { backend: new MemoryBackend() }));
    const pay = (): Promise<string> => locks.run('order', () => 'paid');
    await expect(transaction.run(true, pay)).rejects.toThrow(REFUSAL);
    expect(await pay()).toBe('paid');
  });
});

it('the options transaction and transactions fail the start, because the package opens no transaction', async () => {
  const options: object = { transaction: true };

  @Injectable()
  class Orders {
    @Locked('order', options)
    async pay(): Promise<void> {}
  }
  expect(await getStartupProblems({ imports, providers: [Orders] })).toEqual([
    expect.stringMatching(/^Orders\.pay: unknown option "transaction"/),
  ]);
  expect(() => LockInterceptor('order', options)).toThrow('unknown option "transaction"');
  const start = async () => startApp({ imports: [LockModule.forRoot({ transactions: {} } as never)] });
  await expect(start()).rejects.toThrow('unknown option "transactions"');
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
