import { Injectable } from '@nestjs/common';
import { Transactional, TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(private readonly txHost: TransactionHost<TransactionalAdapterTypeOrm>) {}

  @Locked((id: number) => `wallet:${id}`)
  @Transactional()
  async deposit(id: number, amount: number): Promise<number> {
    await fence(this.txHost.tx);
    const wallet = await this.txHost.tx.findOneBy(Wallet, { id });
    const balance = (wallet?.balance ?? 0) + amount;
    await this.txHost.tx.save(Wallet, { id, balance });
    return balance;
  }
}
