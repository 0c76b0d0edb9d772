import { Injectable } from '@nestjs/common';

@Injectable()
export class WalletsRepository {
  private readonly balances = new Map<number, number>();

  async findIds(): Promise<number[]> {
    return [...this.balances.keys()];
  }

  async getBalance(id: number): Promise<number> {
    return this.balances.get(id) ?? 0;
  }

  async setBalance(id: number, balance: number): Promise<void> {
    this.balances.set(id, balance);
  }
}
