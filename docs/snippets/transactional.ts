import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { AccountTable, Transactional } from './transaction.js';

@Injectable()
export class Accounts {
  constructor(private readonly accounts: AccountTable) {}

  // #region transactional
  @Locked((account: string) => `account:${account}`) // above, so that the lock is released after the commit
  @Transactional()
  async deposit(account: string, amount: number): Promise<void> {
    const balance = await this.accounts.balanceOf(account);
    await this.accounts.setBalance(account, balance + amount);
  }
  // #endregion
}
