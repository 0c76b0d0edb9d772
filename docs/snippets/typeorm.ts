import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { Column, Entity, PrimaryColumn, type Repository } from 'typeorm';
// #region typeorm
import { LockModule } from 'nestjs-locked';
import { FencedTransactions } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { runInTransaction } from 'typeorm-transactional';

export const lockModule = LockModule.forRootAsync({
  inject: [DataSource],
  useFactory: (database: DataSource) => ({
    // and backend: new RedisBackend({ … }), as always
    transactions: new FencedTransactions({
      dialect: database.options.type === 'postgres' ? 'postgres' : 'mysql',
      createTable: true,
      run: (body) => runInTransaction(body),
      query: (sql, values) => database.query(sql, values),
      isActive: () => database.manager.queryRunner?.isTransactionActive === true,
    }),
  }),
});
// #endregion

@Entity()
export class Wallet {
  @PrimaryColumn('int')
  id!: number;

  @Column('int')
  balance!: number;
}

@Injectable()
export class Wallets {
  private readonly wallets: Repository<Wallet>;

  constructor(database: DataSource) {
    this.wallets = database.getRepository(Wallet);
  }

  // #region deposit
  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallet = await this.wallets.findOneByOrFail({ id });
    wallet.balance += amount;
    await this.wallets.save(wallet);
  }
  // #endregion
}
