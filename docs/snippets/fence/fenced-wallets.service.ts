import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class FencedWalletsService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<number> {
    return this.dataSource.transaction(async (manager) => {
      await fence(manager);
      const wallet = await manager.findOneBy(Wallet, { id });
      const balance = (wallet?.balance ?? 0) + amount;
      await manager.save(Wallet, { id, balance });
      return balance;
    });
  }
}
