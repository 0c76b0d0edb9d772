import { type DynamicModule, Injectable, Module } from '@nestjs/common';
import { ClsPluginTransactional, Transactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { TypeOrmModule } from '@nestjs/typeorm';
import { ClsModule } from 'nestjs-cls';
import { LockModule, type LockManagerOptions } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Column, DataSource, Entity, PrimaryColumn, PrimaryGeneratedColumn } from 'typeorm';
import { AccountsService, LedgerService, type Transfer } from './transfers.service.js';

@Entity('accounts')
class Account {
  @PrimaryColumn('int')
  id!: number;

  @Column('int')
  balance!: number;
}

@Entity('ledger')
class LedgerEntry {
  @PrimaryGeneratedColumn()
  id!: number;

  @Column('int')
  transfer!: number;

  @Column('int')
  account!: number;

  @Column('int')
  amount!: number;
}

@Injectable()
class TypeOrmAccountsService implements AccountsService {
  constructor(private readonly txHost: TransactionHost<TransactionalAdapterTypeOrm>) {}

  async fence(): Promise<void> {
    await fence(this.txHost.tx);
  }

  async getBalance(id: number): Promise<number> {
    return (await this.txHost.tx.findOneByOrFail(Account, { id })).balance;
  }

  async setBalance(id: number, balance: number): Promise<void> {
    await this.txHost.tx.save(Account, { id, balance });
  }
}

@Injectable()
class TypeOrmLedgerService implements LedgerService {
  constructor(private readonly txHost: TransactionHost<TransactionalAdapterTypeOrm>) {}

  @Transactional()
  async record({ id, from, to, amount }: Transfer): Promise<void> {
    await this.txHost.tx.insert(LedgerEntry, { transfer: id, account: from, amount: -amount });
    await this.txHost.tx.insert(LedgerEntry, { transfer: id, account: to, amount });
  }
}

@Module({})
export class TypeOrmBankModule {
  static forRoot(type: 'postgres' | 'mariadb', url: string, locks: LockManagerOptions): DynamicModule {
    const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
    return {
      module: TypeOrmBankModule,
      imports: [
        TypeOrmModule.forRoot({ type, url, entities: [Account, LedgerEntry] }),
        ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] }),
        LockModule.forRootAsync({
          inject: [TransactionHost],
          useFactory: (txHost: TransactionHost) => ({
            ...locks,
            isInTransaction: () => txHost.isTransactionActive(),
          }),
        }),
      ],
      providers: [
        { provide: AccountsService, useClass: TypeOrmAccountsService },
        { provide: LedgerService, useClass: TypeOrmLedgerService },
      ],
      exports: [AccountsService, LedgerService],
    };
  }
}
