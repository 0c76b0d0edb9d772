import { describe, expect, it, jest } from '@jest/globals';
import { LockConfigError, LockManager, type LockManagerOptions } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fence, type SqlTransaction } from 'nestjs-locked/transactions';

function createLocks(options?: Partial<LockManagerOptions>): LockManager {
  return new LockManager({ backend: new MemoryBackend(), ...options });
}

async function expectRefusal(call: Promise<unknown>, message: string | RegExp): Promise<void> {
  await expect(call).rejects.toThrow(LockConfigError);
  await expect(call).rejects.toThrow(message);
}

it('the options transaction and transactions are unknown, because the package opens no transaction', async () => {
  const [locks, body] = [createLocks(), jest.fn()];
  const options = { transaction: true } as never;
  await expectRefusal(locks.run('a', options, body), 'unknown option "transaction"');
  await expectRefusal(
    locks.runWithReservation({ key: 'a', owner: 'ann' }, options, body),
    'unknown option "transaction"',
  );
  expect(body).not.toHaveBeenCalled();
  expect(() => createLocks({ transactions: {} } as never)).toThrow('unknown option "transactions"');
});

describe('fence({ dialect, query })', () => {
  it.each<[object, string]>([
    [{ dialect: 'mariadb' }, "dialect must be 'postgres', 'mysql' or 'sqlite'"],
    [{}, 'write fence({ dialect, query })'],
    [{ dialect: 'postgres', table: 'fences' }, 'unknown option "table"'],
  ])('refuses %j beside query, and sends no statement', async (properties, message) => {
    const query = jest.fn();
    const call = createLocks().run('a', () => fence({ ...properties, query } as never as SqlTransaction));
    await expectRefusal(call, message);
    expect(query).not.toHaveBeenCalled();
  });

  it.each([undefined, 1])('fails if query returns %s instead of rows', async (result) => {
    const call = createLocks().run('a', () => fence({ dialect: 'postgres', query: async () => result }));
    await expectRefusal(call, `query must return the rows of its statement, not ${result}`);
  });
});

describe('the option isInTransaction', () => {
  it('refuses a lock inside a transaction, with an error that gives both remedies', async () => {
    const locks = createLocks({ isInTransaction: () => true });
    const body = jest.fn();
    for (const call of [() => locks.run('mail', body), () => locks.acquire('mail'), () => locks.tryAcquire('mail')]) {
      await expectRefusal(call(), /^Lock "mail" .* before the transaction begins, or leave the transaction/);
    }
    expect(body).not.toHaveBeenCalled();
  });

  it('allows a lock outside of a transaction', async () => {
    expect(await createLocks({ isInTransaction: () => false }).run('mail', () => 'sent')).toBe('sent');
  });

  it.each([true, false])('is refused if it returns a promise of %s', async (result) => {
    const body = jest.fn();
    const locks = createLocks({ isInTransaction: (async () => result) as never });
    await expectRefusal(locks.run('mail', body), 'isInTransaction must return true or false');
    expect(body).not.toHaveBeenCalled();
  });
});
