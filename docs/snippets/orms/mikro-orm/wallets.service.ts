import { Injectable } from '@nestjs/common';
import { EntityManager } from '@mikro-orm/postgresql';
import { Locked } from 'nestjs-locked';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(private readonly em: EntityManager) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const wallet =
      (await this.em.findOne(Wallet, id)) ?? this.em.create(Wallet, { id, balance: 0 });
    wallet.balance += amount;
    return wallet.balance;
  }
}
