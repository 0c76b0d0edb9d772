import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { DataSource } from 'typeorm';
import { Wallet } from './wallet.entity.js';

@Injectable()
export class WalletsService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`)
  async deposit(id: number, amount: number): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      await manager.query('SELECT pg_advisory_xact_lock($1)', [id]);
      const { balance } = await manager.findOneByOrFail(Wallet, { id });
      await manager.update(Wallet, id, { balance: balance + amount });
    });
  }
}
