import { Injectable } from '@nestjs/common';

@Injectable()
export class WalletsRepository {
  private readonly balances = new Map<string, number>();

  async getBalance(id: string): Promise<number> {
    return this.balances.get(id) ?? 0;
  }

  async setBalance(id: string, balance: number): Promise<void> {
    this.balances.set(id, balance);
  }
}
