import { type DynamicModule, Injectable, Module } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { getConnectionToken, InjectConnection, InjectModel, MongooseModule } from '@nestjs/mongoose';
import { type Connection, type Model, Schema } from 'mongoose';
import { LockModule, type LockManagerOptions } from 'nestjs-locked';
import { fromMongoose } from 'nestjs-locked/transactions';
import type { Account, Audit, LedgerEntry } from './databases.js';
import { AccountsService, LedgerService, type Transfer } from './transfers.service.js';

const MODELS = [
  { name: 'Account', collection: 'accounts', schema: new Schema({ id: Number, balance: Number }) },
  { name: 'Ledger', collection: 'ledger', schema: new Schema({ transfer: Number, account: Number, amount: Number }) },
  { name: 'Audit', collection: 'audits', schema: new Schema({ transfer: Number, entries: Number }) },
];

@Injectable()
class MongooseAccountsService implements AccountsService {
  constructor(@InjectModel('Account') private readonly accounts: Model<Account>) {}

  async getBalance(id: number): Promise<number> {
    return (await this.accounts.findOne({ id }).orFail()).balance;
  }

  async setBalance(id: number, balance: number): Promise<void> {
    const account = await this.accounts.findOne({ id }).orFail();
    await account.set({ balance }).save();
  }
}

@Injectable()
class MongooseLedgerService implements LedgerService {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    @InjectModel('Ledger') private readonly ledger: Model<LedgerEntry>,
  ) {}

  async record({ id, from, to, amount }: Transfer): Promise<void> {
    await this.connection.transaction(async (session) => {
      await this.ledger.create([{ transfer: id, account: from, amount: -amount }], { session });
      await this.ledger.create([{ transfer: id, account: to, amount }], { session });
    });
  }
}

@Injectable()
class AuditListener {
  constructor(
    @InjectModel('Ledger') private readonly ledger: Model<LedgerEntry>,
    @InjectModel('Audit') private readonly audits: Model<Audit>,
  ) {}

  @OnEvent('transfer.recorded')
  async audit({ id }: Transfer): Promise<void> {
    await this.audits.create({ transfer: id, entries: await this.ledger.countDocuments({ transfer: id }) });
  }
}

@Module({})
export class MongooseBankModule {
  static forRoot(url: string, locks: LockManagerOptions): DynamicModule {
    return {
      module: MongooseBankModule,
      imports: [
        MongooseModule.forRoot(url),
        MongooseModule.forFeature(MODELS),
        LockModule.forRootAsync({
          inject: [getConnectionToken()],
          useFactory: (connection: Connection) => ({ ...locks, transactions: fromMongoose(connection) }),
        }),
      ],
      providers: [
        { provide: AccountsService, useClass: MongooseAccountsService },
        { provide: LedgerService, useClass: MongooseLedgerService },
        AuditListener,
      ],
      exports: [AccountsService, LedgerService],
    };
  }
}
