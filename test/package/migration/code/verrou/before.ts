import { Injectable } from '@nestjs/common';
import { LockFactory } from '@verrou/core';
import { Balances } from '../balances.js';

@Injectable()
export class Wallets {
  constructor(
    private readonly verrou: LockFactory,
    private readonly balances: Balances,
  ) {}

  // #region deposit
  async deposit(wallet: string, amount: number): Promise<void> {
    await this.verrou.createLock(`wallet:${wallet}`).run(async () => {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    });
  }
  // #endregion
}
