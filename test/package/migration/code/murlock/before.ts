import { Injectable } from '@nestjs/common';
import { MurLock } from 'murlock';
import { Balances } from '../balances.js';

@Injectable()
export class Wallets {
  constructor(private readonly balances: Balances) {}

  // #region deposit
  @MurLock(5_000, 'wallet')
  async deposit(wallet: string, amount: number): Promise<void> {
    const balance = await this.balances.read(wallet);
    await this.balances.write(wallet, balance + amount);
  }
  // #endregion
}
