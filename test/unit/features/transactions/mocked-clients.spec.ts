import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockConfigError, Locked } from 'nestjs-locked';
import { attachLockService, NoopLockService } from 'nestjs-locked/testing';
import { afterCommit, currentTransaction, withoutTransaction } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';

const declined = new Error('declined');
let steps: string[];
beforeEach(() => {
  steps = [];
});

@Injectable()
class Orders {
  constructor(private readonly dataSource: DataSource) {}

  @Locked('order', { transaction: { isolationLevel: 'SERIALIZABLE' } })
  async pay(isCovered: boolean): Promise<string> {
    afterCommit(() => Promise.resolve().then(() => steps.push('send the receipt')));
    await withoutTransaction(() => this.dataSource.getRepository('attempts').insert({}));
    await currentTransaction(this.dataSource).update('orders', 1, { isPaid: true });
    if (!isCovered) throw declined;
    return 'paid';
  }
}

const dataSource = {
  getRepository: (name: string) => ({ insert: async () => steps.push(`insert into ${name}`) }),
  manager: { update: async (name: string) => steps.push(`update ${name}`) },
} as unknown as DataSource;

describe.each<[string, () => Promise<Orders>]>([
  ['NoopLockService', async () => attachLockService(new Orders(dataSource), new NoopLockService())],
  [
    'a LockService that useMocker has mocked',
    async () => {
      const builder = Test.createTestingModule({ providers: [Orders] });
      const module = await builder
        .useMocker((token) => (token === DataSource ? dataSource : { run: jest.fn() }))
        .compile();
      return module.get(Orders);
    },
  ],
])('a method with mocked repositories and %s', (_name, createOrders) => {
  it('runs unchanged, and then runs the callbacks of afterCommit', async () => {
    expect(await (await createOrders()).pay(true)).toBe('paid');
    expect(steps).toEqual(['insert into attempts', 'update orders', 'send the receipt']);
  });

  it('drops the callbacks of afterCommit if it throws', async () => {
    await expect((await createOrders()).pay(false)).rejects.toBe(declined);
    expect(steps).toEqual(['insert into attempts', 'update orders']);
  });
});

describe('currentTransaction under NoopLockService', () => {
  it('returns a mocked client itself, and no session for a mocked connection of Mongoose', async () => {
    const [prisma, connection] = [{ order: {} }, { startSession: jest.fn() }];
    await new NoopLockService().run('a', { transaction: true }, () => {
      expect(currentTransaction(prisma)).toBe(prisma);
      expect(currentTransaction(connection)).toBeUndefined();
    });
  });

  it('fails without transaction: true, as it does in production', async () => {
    await expect(new NoopLockService().run('a', () => currentTransaction(dataSource))).rejects.toThrow(LockConfigError);
  });
});

describe('outside a transaction', () => {
  it('afterCommit starts its callback at once', () => {
    afterCommit(() => steps.push('started'));
    expect(steps).toEqual(['started']);
  });

  it('withoutTransaction returns the result of its callback', () => {
    expect(withoutTransaction(() => 'result')).toBe('result');
  });

  it('afterCommit and withoutTransaction refuse a promise in place of a callback', () => {
    expect(() => afterCommit(Promise.resolve() as never)).toThrow('callback must be a function');
    expect(() => withoutTransaction(Promise.resolve() as never)).toThrow('callback must be a function');
  });
});
