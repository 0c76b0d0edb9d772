import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import { afterCommit } from 'nestjs-locked/transactions';
import { TransactionRouter } from '../../../../lib/features/transactions/transaction-router.js';

describe('a transaction that the application has opened', () => {
  const router = new TransactionRouter<string>();
  const transact = (handle: string, body: () => unknown): unknown =>
    router.transaction({ begin: (callback) => callback(handle) as never, getSavepoint: () => undefined, body });

  it('returns no promise for a callback that returns none, because Knex would commit then', () => {
    expect(transact('own', () => undefined)).toBeUndefined();
  });

  it('runs a lazy query that the callback returns once, inside the transaction', async () => {
    const seen: unknown[] = [];
    // oxlint-disable-next-line unicorn/no-thenable
    const query = { then: (resolve: (value: number) => void) => resolve(seen.push(router.handle)) };
    await transact('own', () => query);
    expect(seen).toEqual(['own']);
  });

  it.each(['returned', 'failed'])('is no longer the current one after its callback has %s', async (outcome) => {
    let inListener = AsyncLocalStorage.snapshot();
    await transact('outer', async () => {
      const inner = transact('inner', async () => {
        inListener = AsyncLocalStorage.snapshot();
        expect([router.handle, new TransactionRouter().handle]).toEqual(['inner', undefined]);
        if (outcome === 'failed') throw new Error(outcome);
        return outcome;
      });
      expect(await Promise.resolve(inner).catch(({ message }) => message)).toBe(outcome);
      expect(inListener(() => router.handle)).toBe('outer');
    });
    expect(inListener(() => router.handle)).toBeUndefined();
  });

  it('refuses afterCommit, because its commit cannot be seen', () => {
    expect(() => transact('own', () => afterCommit(() => undefined))).toThrow('whose commit it cannot see');
  });
});
