import { Injectable } from '@nestjs/common';
import { TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { InjectModel } from '@nestjs/mongoose';
import type { Model } from 'mongoose';
import { Locked } from 'nestjs-locked';
import { Wallet } from './wallet.schema.js';

@Injectable()
export class WalletsService {
  constructor(
    @InjectModel(Wallet.name) private readonly wallets: Model<Wallet>,
    private readonly host: TransactionHost<TransactionalAdapterMongoose>,
  ) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const session = this.host.tx;
    const wallet =
      (await this.wallets.findById(id).session(session)) ?? new this.wallets({ _id: id });
    wallet.balance += amount;
    await wallet.save({ session });
    return wallet.balance;
  }
}
