import { ConflictException, Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class TransfersService {
  constructor(
    private readonly locks: LockService,
    private readonly repository: WalletsRepository,
  ) {}

  async transfer(from: number, to: number, amount: number): Promise<void> {
    await this.locks.run([`wallet:${from}`, `wallet:${to}`], async () => {
      const balance = await this.repository.getBalance(from);
      if (balance < amount) throw new ConflictException('The balance is too low');
      await this.repository.setBalance(from, balance - amount);
      await this.repository.setBalance(to, (await this.repository.getBalance(to)) + amount);
    });
  }
}
