import { Injectable } from '@nestjs/common';
import { Transactional } from '@mikro-orm/decorators/legacy';
import { EntityManager } from '@mikro-orm/postgresql';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(private readonly em: EntityManager) {}

  @Locked((id: number) => `wallet:${id}`)
  @Transactional({ clear: true })
  async deposit(id: number, amount: number): Promise<number> {
    await fence(this.em);
    const wallet =
      (await this.em.findOne(Wallet, id)) ?? this.em.create(Wallet, { id, balance: 0 });
    wallet.balance += amount;
    return wallet.balance;
  }
}
