import { Injectable } from '@nestjs/common';
import { InjectModel } from '@nestjs/mongoose';
import type { Model } from 'mongoose';
import { Locked } from 'nestjs-locked';
import { Wallet } from './wallet.schema.js';

@Injectable()
export class WalletsService {
  constructor(@InjectModel(Wallet.name) private readonly wallets: Model<Wallet>) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const wallet = (await this.wallets.findById(id)) ?? new this.wallets({ _id: id });
    wallet.balance += amount;
    await wallet.save();
    return wallet.balance;
  }
}
