import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class WalletsService {
  constructor(private readonly wallets: WalletsRepository) {}

  @Locked((id: number) => `wallet:${id}`, { mode: 'shared' })
  async getBalance(id: number): Promise<number> {
    return this.wallets.getBalance(id);
  }

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<void> {
    const balance = await this.wallets.getBalance(id);
    await this.wallets.setBalance(id, balance + amount);
  }
}
