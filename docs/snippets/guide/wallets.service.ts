import { ConflictException, Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class WalletsService {
  constructor(private readonly repository: WalletsRepository) {}

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<number> {
    const balance = (await this.repository.getBalance(id)) + amount;
    await this.repository.setBalance(id, balance);
    return balance;
  }

  @Locked((id: number) => `wallet:${id}`)
  async withdraw(id: number, amount: number): Promise<number> {
    const balance = (await this.repository.getBalance(id)) - amount;
    if (balance < 0) throw new ConflictException('The balance is too low');
    await this.repository.setBalance(id, balance);
    return balance;
  }
}
