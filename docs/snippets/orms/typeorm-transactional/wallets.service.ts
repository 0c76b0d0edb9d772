import { Injectable } from '@nestjs/common';
import { InjectRepository } from '@nestjs/typeorm';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource, Repository } from 'typeorm';
import { Transactional } from 'typeorm-transactional';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly dataSource: DataSource,
    @InjectRepository(Wallet) private readonly wallets: Repository<Wallet>,
  ) {}

  @Locked((id: number) => `wallet:${id}`)
  @Transactional()
  async deposit(id: number, amount: number): Promise<number> {
    await fence(this.dataSource.manager);
    const wallet = await this.wallets.findOneBy({ id });
    const balance = (wallet?.balance ?? 0) + amount;
    await this.wallets.save({ id, balance });
    return balance;
  }
}
