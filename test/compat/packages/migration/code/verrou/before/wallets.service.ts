import { Injectable } from '@nestjs/common';
import { LockFactory } from '@verrou/core';
import { BalancesRepository } from '../../balances.repository.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly verrou: LockFactory,
    private readonly balances: BalancesRepository,
  ) {}

  async deposit(wallet: number, amount: number): Promise<void> {
    await this.verrou.createLock(`wallet:${wallet}`).run(async () => {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    });
  }
}
