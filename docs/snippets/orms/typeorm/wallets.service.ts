import { Injectable } from '@nestjs/common';
import { TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { Locked } from 'nestjs-locked';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(private readonly txHost: TransactionHost<TransactionalAdapterTypeOrm>) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const wallet = await this.txHost.tx.findOneBy(Wallet, { id });
    const balance = (wallet?.balance ?? 0) + amount;
    await this.txHost.tx.save(Wallet, { id, balance });
    return balance;
  }
}
