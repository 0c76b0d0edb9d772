import { Injectable } from '@nestjs/common';
import { InjectRepository } from '@nestjs/typeorm';
import { Locked } from 'nestjs-locked';
import { Repository } from 'typeorm';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(@InjectRepository(Wallet) private readonly wallets: Repository<Wallet>) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const wallet = await this.wallets.findOneBy({ id });
    const balance = (wallet?.balance ?? 0) + amount;
    await this.wallets.save({ id, balance });
    return balance;
  }
}
