import { type DynamicModule, Injectable, Module } from '@nestjs/common';
import { ClsPluginTransactional, Transactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { getConnectionToken, InjectModel, MongooseModule } from '@nestjs/mongoose';
import { type Model, Schema } from 'mongoose';
import { ClsModule } from 'nestjs-cls';
import { LockModule, type LockManagerOptions } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import type { MongooseAdapter } from '../../../support/applications/create-transaction-host.js';
import type { Account, LedgerEntry } from './databases.js';
import { AccountsService, LedgerService, type Transfer } from './transfers.service.js';

const MODELS = [
  { name: 'Account', collection: 'accounts', schema: new Schema({ id: Number, balance: Number }) },
  { name: 'Ledger', collection: 'ledger', schema: new Schema({ transfer: Number, account: Number, amount: Number }) },
];

@Injectable()
class MongooseAccountsService implements AccountsService {
  constructor(
    @InjectModel('Account') private readonly accounts: Model<Account>,
    private readonly txHost: TransactionHost<MongooseAdapter>,
  ) {}

  async fence(): Promise<void> {
    await fence(this.txHost.tx, { database: this.accounts.db });
  }

  async getBalance(id: number): Promise<number> {
    return (await this.accounts.findOne({ id }).session(this.txHost.tx).orFail()).balance;
  }

  async setBalance(id: number, balance: number): Promise<void> {
    const account = await this.accounts.findOne({ id }).session(this.txHost.tx).orFail();
    await account.set({ balance }).save();
  }
}

@Injectable()
class MongooseLedgerService implements LedgerService {
  constructor(
    private readonly txHost: TransactionHost<MongooseAdapter>,
    @InjectModel('Ledger') private readonly ledger: Model<LedgerEntry>,
  ) {}

  @Transactional()
  async record({ id, from, to, amount }: Transfer): Promise<void> {
    const session = this.txHost.tx;
    await this.ledger.create([{ transfer: id, account: from, amount: -amount }], { session });
    await this.ledger.create([{ transfer: id, account: to, amount }], { session });
  }
}

@Module({})
export class MongooseBankModule {
  static forRoot(url: string, locks: LockManagerOptions): DynamicModule {
    const adapter: MongooseAdapter = new TransactionalAdapterMongoose({
      mongooseConnectionToken: getConnectionToken(),
    });
    return {
      module: MongooseBankModule,
      imports: [
        MongooseModule.forRoot(url),
        MongooseModule.forFeature(MODELS),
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
        { provide: AccountsService, useClass: MongooseAccountsService },
        { provide: LedgerService, useClass: MongooseLedgerService },
      ],
      exports: [AccountsService, LedgerService],
    };
  }
}
