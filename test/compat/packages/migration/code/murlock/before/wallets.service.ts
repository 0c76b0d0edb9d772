import { Injectable } from '@nestjs/common';
import { MurLock } from 'murlock';
import { BalancesRepository } from '../../balances.repository.js';

@Injectable()
export class WalletsService {
  constructor(private readonly balances: BalancesRepository) {}

  @MurLock(5_000, 'wallet')
  async deposit(wallet: number, amount: number): Promise<void> {
    const balance = await this.balances.read(wallet);
    await this.balances.write(wallet, balance + amount);
  }
}
