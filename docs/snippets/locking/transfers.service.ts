import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class TransfersService {
  constructor(
    private readonly locks: LockService,
    private readonly wallets: WalletsRepository,
  ) {}

  async transfer(from: number, to: number, amount: number): Promise<void> {
    await this.locks.run([`wallet:${from}`, `wallet:${to}`], async () => {
      await this.wallets.setBalance(from, (await this.wallets.getBalance(from)) - amount);
      await this.wallets.setBalance(to, (await this.wallets.getBalance(to)) + amount);
    });
  }
}
