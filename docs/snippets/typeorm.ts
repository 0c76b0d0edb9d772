import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { currentTransaction } from 'nestjs-locked/transactions';
import { Column, DataSource, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Wallet {
  @PrimaryColumn('int')
  id!: number;

  @Column('int')
  balance!: number;
}

@Injectable()
export class Wallets {
  constructor(private readonly dataSource: DataSource) {}

  // #region deposit
  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallets = currentTransaction(this.dataSource).getRepository(Wallet);
    const { balance } = await wallets.findOneByOrFail({ id });
    await wallets.update({ id }, { balance: balance + amount });
  }
  // #endregion
}
