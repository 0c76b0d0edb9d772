import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { Locked, LockModule } from 'nestjs-locked';
import { withApplication } from '../../support/repository/documentation.js';

const transaction = new AsyncLocalStorage<(() => void)[]>();

/**
 * Stands for the decorator of `typeorm-transactional` and others: other callers see the writes of a method after its
 * commit.
 */
function Transactional(): MethodDecorator {
  return (_target, _name, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = async function (this: unknown, ...args: unknown[]): Promise<unknown> {
      const writes: (() => void)[] = [];
      const result = await transaction.run(writes, () => method.apply(this, args));
      await sleep(1); // the commit travels to the database
      for (const write of writes) write();
      return result;
    };
  };
}

/** Stands for a table of the database. */
@Injectable()
class AccountTable {
  private readonly balances = new Map<string, number>();

  async balanceOf(account: string): Promise<number> {
    await sleep(1);
    return this.balances.get(account) ?? 0;
  }

  async setBalance(account: string, balance: number): Promise<void> {
    transaction.getStore()?.push(() => this.balances.set(account, balance));
  }
}

@Injectable()
class AccountsService {
  constructor(private readonly accounts: AccountTable) {}

  @Locked('ann')
  @Transactional()
  async depositWithLockOutside(amount: number): Promise<void> {
    await this.accounts.setBalance('ann', (await this.accounts.balanceOf('ann')) + amount);
  }

  @Transactional()
  @Locked('ben')
  async depositWithLockInside(amount: number): Promise<void> {
    await this.accounts.setBalance('ben', (await this.accounts.balanceOf('ben')) + amount);
  }
}

@Module({ imports: [LockModule.forRoot({ drainMs: 20 })], providers: [AccountTable, AccountsService] })
class AppModule {}

// test/compat/orms/transactions.spec.ts runs the applications of these pages.
describe('the pages about transactions', () => {
  it('lose no deposit with @Locked above @Transactional, but some in reverse order', async () => {
    await withApplication(AppModule, async (app) => {
      const accounts = app.get(AccountsService);
      await Promise.all(Array.from({ length: 20 }, () => accounts.depositWithLockOutside(5)));
      await Promise.all(Array.from({ length: 20 }, () => accounts.depositWithLockInside(5)));
      expect(await app.get(AccountTable).balanceOf('ann')).toBe(100);
      expect(await app.get(AccountTable).balanceOf('ben')).toBeLessThan(100);
    });
  });
});
