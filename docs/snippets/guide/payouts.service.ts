import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class PayoutsService {
  constructor(private readonly repository: WalletsRepository) {}

  @Locked((id: number) => `wallet:${id}`)
  async payOut(id: number): Promise<number> {
    await this.chargeFee(id);
    const balance = await this.repository.getBalance(id);
    await this.repository.setBalance(id, 0);
    return balance;
  }

  @Locked((id: number) => `wallet:${id}`, { reentrant: true })
  async chargeFee(id: number): Promise<void> {
    const balance = await this.repository.getBalance(id);
    await this.repository.setBalance(id, Math.max(balance - 1, 0));
  }
}
