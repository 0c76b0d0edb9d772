import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { BalancesRepository } from '../../balances.repository.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly locks: LockService,
    private readonly balances: BalancesRepository,
  ) {}

  async deposit(wallet: number, amount: number): Promise<void> {
    await this.locks.run(`wallet:${wallet}`, async () => {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    });
  }
}
