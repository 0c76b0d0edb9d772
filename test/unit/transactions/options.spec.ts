import { describe, expect, it } from '@jest/globals';
import { LockConfigError, LockManager, type RunOptions } from 'nestjs-locked';
import { FencedTransactions, type FencedTransactionsOptions } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';

const inTransaction: RunOptions = { transaction: true };

describe('the option transaction', () => {
  it('needs the option transactions of the manager', async () => {
    const locks = new LockManager({ backend: new MemoryBackend() });
    const running = locks.run('a', inTransaction, () => undefined);
    await expect(running).rejects.toThrow(LockConfigError);
    await expect(running).rejects.toThrow('needs the option transactions');
  });

  it('rejects options that do not exist, and missing functions', () => {
    const wrong = [{ run: () => undefined }, { run: () => undefined, query: () => undefined, isActiv: () => false }];
    for (const options of wrong) {
      expect(() => new FencedTransactions(options as never)).toThrow(LockConfigError);
    }
  });
});

describe('the option query', () => {
  it.each([undefined, 1])('must return rows: if it returns %s, no method runs', async (answer) => {
    const transactions = new FencedTransactions({
      run: (body) => body(),
      query: async () => answer,
      isActive: () => false,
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
    await expect(locking).rejects.toThrow(/put @Locked above @Transactional\(\).* emit the event after the commit\./);
  });

  it('is granted if the option allows it', async () => {
    expect(await lockInside('allow')).toBe('sent');
  });
});
