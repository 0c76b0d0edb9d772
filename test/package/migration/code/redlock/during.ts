import { Injectable } from '@nestjs/common';
import { Redlock } from '@sesamecare-oss/redlock';
import { LockService } from 'nestjs-locked';
import { Balances } from '../balances.js';

@Injectable()
export class Wallets {
  constructor(
    private readonly locks: LockService,
    private readonly redlock: Redlock,
    private readonly balances: Balances,
  ) {}

  // #region deposit
  async deposit(wallet: string, amount: number): Promise<void> {
    await this.locks.run(`wallet:${wallet}`, () =>
      this.redlock.using([`wallet:${wallet}`], 5_000, async () => {
        const balance = await this.balances.read(wallet);
        await this.balances.write(wallet, balance + amount);
      }),
    );
  }
  // #endregion
}
