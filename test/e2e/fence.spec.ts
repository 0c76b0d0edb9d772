// test/integration/transactions/orms.spec.ts has the real transactions.
import { EventEmitter, once } from 'node:events';
import { describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  JobScheduler,
  Locked,
  LockManager,
  type LockMode,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { attachLockService, NoopLockService, TestingBackend } from 'nestjs-locked/testing';
import { fence } from 'nestjs-locked/transactions';
import { AnswersService } from '../../docs/snippets/stream-an-answer/answers.service.js';
import { MessagesRepository } from '../../docs/snippets/stream-an-answer/messages.repository.js';
import { ModelClient } from '../../docs/snippets/stream-an-answer/model.client.js';
import { advanceSeconds, freezeTime, startApp } from '../support/applications/apps.js';
import { createDeepMock } from '../support/applications/create-deep-mock.js';

@Injectable()
class Wallets {
  @Locked('wallet')
  async deposit(transaction: unknown): Promise<string> {
    await fence(transaction as { withRepository: 0; query: 0 });
    return 'stored';
  }
}

const createMethods = (...names: string[]): object => Object.fromEntries(names.map((name) => [name, jest.fn()]));

const MOCKED_TRANSACTIONS = [
  undefined,
  {},
  createDeepMock(),
  // A strict mock has every method, and each throws.
  new Proxy(
    {},
    {
      get: () => () => {
        throw new Error('not mocked');
      },
    },
  ),
  { ...createMethods('withoutPlugins', 'selectFrom', 'executeQuery'), isTransaction: true },
  { ...createMethods('query', 'getRepository'), queryRunner: { isTransactionActive: true } },
  createMethods('$queryRawUnsafe', '$connect'),
  createMethods('query', 'escapeIdentifier', 'getTransactionStatus'),
  createMethods('query', 'execute', 'escapeId', 'format', 'beginTransaction'),
  { ...createMethods('getTransactionContext', 'getPlatform'), isInTransaction: () => true },
  createMethods('inTransaction', 'withTransaction'),
];

async function withBackend(backend: MemoryBackend): Promise<Wallets> {
  return (await startApp({ imports: [LockModule.forRoot({ backend })], providers: [Wallets] })).get(Wallets);
}

async function withMock(mock: object): Promise<Wallets> {
  const builder = Test.createTestingModule({ providers: [Wallets] }).useMocker(() => mock);
  return (await builder.compile()).get(Wallets);
}

async function withService(service: LockService): Promise<Wallets> {
  const wallets = new Wallets();
  attachLockService(wallets, service);
  return wallets;
}

describe('fence() in the recipe "Streaming an answer"', () => {
  it('fences the conversation from a method that enters its lock again', async () => {
    const fenced: unknown[] = [];
    @Injectable()
    class Messages {
      async find(): Promise<string[]> {
        await expect(fence({} as { withRepository: 0; query: 0 })).rejects.toThrow('needs an exclusive lock');
        return [];
      }

      @Locked((id: number) => `conversation:${id}`, { reentrant: true })
      async save(_id: number): Promise<void> {
        await fence({} as { withRepository: 0; query: 0 });
        fenced.push(LockService.current()?.key);
      }
    }
    const providers = [
      AnswersService,
      { provide: MessagesRepository, useClass: Messages },
      { provide: ModelClient, useValue: { stream: () => ['Good day'] } },
    ];
    const app = await startApp({ imports: [LockModule.forRoot({ backend: new TestingBackend() })], providers });
    for await (const text of app.get(AnswersService).answer(7, 'Hello')) expect(text).toBe('Good day');
    expect(fenced).toEqual(['conversation:7']);
  });
});

describe('fence() with an object that it does not recognize', () => {
  it.each<[string, () => Promise<Wallets>]>([
    ['TestingBackend', () => withBackend(new TestingBackend())],
    ['NoopLockService', () => withService(new NoopLockService())],
    ['an empty mock', () => withMock({})],
    ['a mock that calls the body', () => withMock({ run: (_: unknown, __: unknown, body: () => unknown) => body() })],
  ])('skips it under a lock of %s', async (_origin, createWallets) => {
    const wallets = await createWallets();
    for (const transaction of MOCKED_TRANSACTIONS) expect(await wallets.deposit(transaction)).toBe('stored');
  });

  it.each<[string, () => Promise<Wallets>]>([
    ['MemoryBackend', () => withBackend(new MemoryBackend())],
    [
      'a backend with the name of a test double',
      () => withBackend(Object.assign(new MemoryBackend(), { name: 'testing' })),
    ],
    [
      'a mock that passes the call to a real lock',
      () => {
        const locks = new LockManager({ backend: new MemoryBackend() });
        return withMock({ run: locks.run.bind(locks) });
      },
    ],
  ])('refuses it under a lock of %s', async (_origin, createWallets) => {
    const wallets = await createWallets();
    for (const transaction of MOCKED_TRANSACTIONS) {
      await expect(wallets.deposit(transaction)).rejects.toThrow('does not recognize this transaction');
    }
  });
});

it('a real lock that a mock hands to the body is not replaced by one of a test double', async () => {
  const lock = await new LockManager({ backend: new MemoryBackend() }).acquire('wallet');
  const wallets = await withMock({ run: (_: unknown, __: unknown, body: (lock: unknown) => unknown) => body(lock) });
  await expect(wallets.deposit({})).rejects.toThrow('found no lock');
  await lock.release();
});

describe('fence(), also in a unit test,', () => {
  const manager = { withRepository: jest.fn(), query: jest.fn() };
  const locks = new NoopLockService();

  it('fails without a lock, and with the mock of one', async () => {
    await expect(fence(manager)).rejects.toThrow('found no lock');
    await expect(fence(manager, { lock: createDeepMock() as never })).rejects.toThrow('lock must be a lock');
  });

  it('does not take an outer lock for work that has outlived its own', async () => {
    await locks.run('job', async () => {
      const released = new EventEmitter();
      const [late] = await locks.run('wallet', () => [once(released, 'done').then(() => fence(manager))]);
      released.emit('done');
      await expect(late).rejects.toThrow('found no lock');
    });
  });

  it('takes a given lock, until that is released', async () => {
    const lock = await locks.acquire('wallet');
    await fence(manager, { lock });
    await lock.release();
    await expect(fence(manager, { lock })).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'released' });
  });

  it.each<LockMode>(['shared', { limit: 2 }])('refuses the mode %j', async (mode) => {
    const call = locks.run('wallet', { mode }, () => fence(manager));
    await expect(call).rejects.toThrow('needs an exclusive lock');
  });

  it('accepts an exclusive lock inside a semaphore, and one around it that the option names', async () => {
    const semaphore = { mode: { limit: 2 } };
    await locks.run('provider', semaphore, () => locks.run('wallet', () => fence(manager)));
    await locks.run('wallet', (lock) => locks.run('provider', semaphore, () => fence(manager, { lock })));
  });

  it('refuses a lock in place of the transaction, and an unknown option', async () => {
    await locks.run('wallet', async (lock) => {
      await expect(fence(lock as unknown as typeof manager, manager.query as never)).rejects.toThrow(
        'fence(transaction, { lock })',
      );
      await expect(fence(manager, lock as never)).rejects.toThrow('fence(transaction, { lock })');
      await expect(fence(manager, { tabel: 'a' } as never)).rejects.toThrow('unknown option "tabel"');
    });
  });
});

it('fence() refuses the lock of a tick, and accepts each remedy that its error names', async () => {
  const results: Record<string, string> = {};
  const run = async (name: string): Promise<void> => {
    results[name] = await fence({ withRepository: 0, query: 0 }).then(() => 'passed', String);
  };
  @Injectable()
  class Jobs {
    @Interval(10_000)
    @OnOneInstance()
    async alone() {
      await run('alone');
    }

    @Interval(10_000)
    @OnOneInstance()
    @WithoutOverlapping()
    async below() {
      await run('below');
    }

    @Interval(10_000)
    @WithoutOverlapping()
    @OnOneInstance()
    async above() {
      await run('above');
    }

    @Interval(10_000)
    @Locked('wallet')
    @OnOneInstance()
    async locked() {
      await run('locked');
    }
  }
  freezeTime();
  const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend: new TestingBackend() })];
  const scheduler = (await startApp({ imports, providers: [Jobs] })).get(JobScheduler);
  const cron = '*/10 * * * * *';
  await scheduler.set('set', { cron }, () => run('set'));
  await scheduler.set('option', { cron, withoutOverlapping: true }, () => run('option'));
  await advanceSeconds(30);
  const refused = expect.stringMatching(/^LockConfigError: .*@WithoutOverlapping\(\)/);
  expect(results).toEqual({
    alone: refused,
    set: refused,
    below: 'passed',
    above: 'passed',
    locked: 'passed',
    option: 'passed',
  });
});
