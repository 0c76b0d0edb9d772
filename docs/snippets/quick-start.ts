// #region quick-start
import { ConflictException, Injectable, Module } from '@nestjs/common';
import { Locked, LockModule } from 'nestjs-locked';
import { Balances } from './balances.js';

@Injectable()
export class Wallets {
  constructor(private readonly balances: Balances) {}

  @Locked((wallet: string) => `wallet:${wallet}`)
  async deposit(wallet: string, amount: number): Promise<void> {
    const balance = await this.balances.read(wallet); // other calls for this wallet wait
    await this.balances.write(wallet, balance + amount); // until this one has ended
  }

  @Locked((wallet: string) => `wallet:${wallet}`)
  async withdraw(wallet: string, amount: number): Promise<void> {
    const balance = await this.balances.read(wallet);
    if (balance < amount) throw new ConflictException('not enough money');
    await this.balances.write(wallet, balance - amount);
  }
}

@Module({ imports: [LockModule.forRoot()], providers: [Wallets, Balances] })
export class WalletModule {}
// #endregion
