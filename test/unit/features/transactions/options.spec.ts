import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, jest } from '@jest/globals';
import { LockConfigError, LockManager, type RunOptions, type TransactionRunner } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { FencedTransactions, type FencedTransactionsOptions, fromTransactionHost } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../../lib/backends/memory/index.js';

const inTransaction: RunOptions = { transaction: true };

describe('the option transaction', () => {
  const createLocks = (run: jest.Mock): LockManager => {
    const transactions = { assertNotInTransaction: () => undefined, run } as TransactionRunner;
    return new LockManager({ backend: new MemoryBackend(), transactions });
  };

  it('needs the option transactions of the manager', async () => {
    const locks = new LockManager({ backend: new MemoryBackend() });
    for (const transaction of [true, {}]) {
      const running = locks.run('a', { transaction }, () => undefined);
      await expect(running).rejects.toThrow(LockConfigError);
      await expect(running).rejects.toThrow('needs the option transactions');
    }
  });

  it('is passed to the runner if it is an object', async () => {
    const run = jest.fn();
    const options = { isolationLevel: 'SERIALIZABLE', timeoutMs: 1 } as const;
    for (const transaction of [options, true, false]) await createLocks(run).run('a', { transaction }, () => 0);
    expect(run.mock.calls.map((args) => args[2])).toEqual([options, {}]);
  });

  it.each<[unknown, string]>([
    ['yes', 'transaction must be true, false or an object with options'],
    [null, 'transaction must be true, false or an object with options'],
    [['SERIALIZABLE'], 'transaction must be true, false or an object with options'],
    [{ timeout: 1 }, 'unknown option "timeout". Set timeoutMs'],
    [
      { isolationLevel: 'Serializable' },
      "isolationLevel must be 'READ COMMITTED', 'REPEATABLE READ' or 'SERIALIZABLE'",
    ],
    [{ isolationLevel: 'READ UNCOMMITTED' }, 'isolationLevel must be'],
    [{ timeoutMs: 0 }, 'timeoutMs must be a whole number from 1'],
    [{ timeoutMs: 1.5 }, 'timeoutMs must be a whole number from 1'],
    [{ timeoutMs: '5000' }, 'timeoutMs must be a whole number from 1'],
  ])('may not be %j', async (transaction, message) => {
    const running = createLocks(jest.fn()).run('a', { transaction: transaction as never }, () => undefined);
    await expect(running).rejects.toThrow(LockConfigError);
    await expect(running).rejects.toThrow(message);
  });

  it.each([
    ['isolationLevel', 'SERIALIZABLE'],
    ['timeoutMs', 1_000],
  ])('may not have %s with FencedTransactions, which cannot apply it', async (name, value) => {
    const run = jest.fn(() => Promise.reject(new Error('begun')));
    const transactions = new FencedTransactions({ run, query: async () => [], isActive: () => false });
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    const running = locks.run('a', { transaction: { [name]: value } }, () => undefined);
    await expect(running).rejects.toThrow(`Lock "a": FencedTransactions has no transaction option ${name}.`);
    expect(run).not.toHaveBeenCalled();
    await expect(locks.run('a', { transaction: { [name]: undefined } }, () => undefined)).rejects.toThrow('begun');
  });

  it('rejects options that do not exist, and missing functions', () => {
    const wrong = [{ run: () => undefined }, { run: () => undefined, query: () => undefined, isActiv: () => false }];
    for (const options of wrong) {
      expect(() => new FencedTransactions(options as never)).toThrow(LockConfigError);
    }
  });
});

describe('fromTransactionHost', () => {
  const createHost = (tx: unknown) => ({ tx, isTransactionActive: () => false, withTransaction: jest.fn<never>() });

  it('refuses the client of an ORM in place of a host', () => {
    expect(() => fromTransactionHost({ transaction: () => undefined } as never)).toThrow('needs the TransactionHost');
  });

  it('asks for the dialect at startup if the ORM does not tell it', () => {
    const prisma = { [Symbol.toStringTag]: 'PrismaClient', $queryRawUnsafe: () => undefined };
    expect(() => fromTransactionHost(createHost(prisma))).toThrow("{ dialect: 'postgres' }");
  });

  it('runs the body with a mocked ORM only under a test double', async () => {
    const transactions = fromTransactionHost(createHost({ save: jest.fn() }));
    const body = jest.fn(() => 'ran');
    const refused = new LockManager({ backend: new MemoryBackend(), transactions }).run('a', inTransaction, body);
    await expect(refused).rejects.toThrow('does not recognize the tx of its host');
    expect(body).not.toHaveBeenCalled();
    expect(await new LockManager({ backend: new TestingBackend(), transactions }).run('a', inTransaction, body)).toBe(
      'ran',
    );
  });
});

describe('the option query', () => {
  it.each([undefined, 1])('must return rows: if it returns %s, no method runs', async (answer) => {
    const open = new AsyncLocalStorage<true>();
    const transactions = new FencedTransactions({
      run: (body) => open.run(true, body),
      query: async () => answer,
      isActive: () => open.getStore() === true,
    });
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    let calls = 0;
    for (const mode of ['exclusive', 'shared'] as const) {
      const running = locks.run('a', { ...inTransaction, mode }, () => (calls += 1));
      await expect(running).rejects.toThrow(LockConfigError);
      await expect(running).rejects.toThrow(`query must return the rows of a SELECT, not ${answer}`);
    }
    expect(calls).toBe(0);
  });
});

describe('a lock inside an open transaction', () => {
  const lockInside = async (insideTransaction?: FencedTransactionsOptions['insideTransaction']): Promise<string> => {
    const transactions = new FencedTransactions({
      run: (body) => body(),
      query: async () => [],
      isActive: () => true,
      ...(insideTransaction && { insideTransaction }),
    });
    return new LockManager({ backend: new MemoryBackend(), transactions }).run('mail', () => 'sent');
  };

  it('is an error that says what to do, also in the listener of an event', async () => {
    const locking = lockInside();
    await expect(locking).rejects.toThrow(LockConfigError);
    await expect(locking).rejects.toThrow(/replace @Transactional\(\) with.* txHost\.withoutTransaction\(/);
  });

  it('is granted if the option allows it', async () => {
    expect(await lockInside('allow')).toBe('sent');
  });
});
