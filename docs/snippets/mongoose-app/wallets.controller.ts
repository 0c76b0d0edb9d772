import { Body, Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { InjectModel } from '@nestjs/mongoose';
import type { Model } from 'mongoose';
import { Locked } from 'nestjs-locked';
import { Wallet } from './wallet.schema.js';

@Controller('wallets')
export class WalletsController {
  constructor(@InjectModel(Wallet.name) private readonly wallets: Model<Wallet>) {}

  @Post(':owner/deposits')
  @Locked((owner: string) => `wallet:${owner}`, { transaction: true })
  async deposit(
    @Param('owner') owner: string,
    @Body('amount', ParseIntPipe) amount: number,
  ): Promise<number> {
    const wallet = (await this.wallets.findOne({ owner })) ?? new this.wallets({ owner });
    wallet.balance += amount;
    await wallet.save();
    return wallet.balance;
  }
}
