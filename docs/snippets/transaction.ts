import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';

const transaction = new AsyncLocalStorage<(() => void)[]>();

/**
 * Stands for the decorator of `typeorm-transactional` and others: other callers see the writes of a method after its
 * commit.
 */
export function Transactional(): MethodDecorator {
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
export class AccountTable {
  private readonly balances = new Map<string, number>();

  async balanceOf(account: string): Promise<number> {
    await sleep(1);
    return this.balances.get(account) ?? 0;
  }

  async setBalance(account: string, balance: number): Promise<void> {
    transaction.getStore()!.push(() => this.balances.set(account, balance));
  }
}
