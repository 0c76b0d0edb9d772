import { Injectable, type OnModuleInit } from '@nestjs/common';
import { InjectConnection, InjectModel } from '@nestjs/mongoose';
import type { Connection, Model } from 'mongoose';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Wallet } from './wallet.schema.js';

@Injectable()
export class WalletsService implements OnModuleInit {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    @InjectModel(Wallet.name) private readonly wallets: Model<Wallet>,
  ) {}

  async onModuleInit(): Promise<void> {
    await this.connection.createCollection('nestjs_locked_fences');
  }

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<number> {
    return this.connection.transaction(
      async (session) => {
        await fence(session, { database: this.connection });
        const wallet =
          (await this.wallets.findById(id).session(session)) ?? new this.wallets({ _id: id });
        wallet.balance += amount;
        await wallet.save({ session });
        return wallet.balance;
      },
      { writeConcern: { w: 'majority' } },
    );
  }
}
