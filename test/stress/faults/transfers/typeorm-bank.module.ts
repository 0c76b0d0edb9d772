import { type DynamicModule, Inject, Injectable, Module } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { LockModule, type LockManagerOptions } from 'nestjs-locked';
import { fromTypeOrm } from 'nestjs-locked/transactions';
import { Column, DataSource, Entity, PrimaryColumn, PrimaryGeneratedColumn, type Repository } from 'typeorm';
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

@Entity('audits')
class Audit {
  @PrimaryGeneratedColumn()
  id!: number;

  @Column('int')
  transfer!: number;

  @Column('int')
  entries!: number;
}

@Injectable()
class TypeOrmAccountsService implements AccountsService {
  constructor(@Inject(Account) private readonly accounts: Repository<Account>) {}

  async getBalance(id: number): Promise<number> {
    return (await this.accounts.findOneByOrFail({ id })).balance;
  }

  async setBalance(id: number, balance: number): Promise<void> {
    await this.accounts.save({ id, balance });
  }
}

@Injectable()
class TypeOrmLedgerService implements LedgerService {
  constructor(private readonly dataSource: DataSource) {}

  async record({ id, from, to, amount }: Transfer): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      await manager.insert(LedgerEntry, { transfer: id, account: from, amount: -amount });
      await manager.insert(LedgerEntry, { transfer: id, account: to, amount });
    });
  }
}

@Injectable()
class AuditListener {
  constructor(
    @Inject(LedgerEntry) private readonly ledger: Repository<LedgerEntry>,
    @Inject(Audit) private readonly audits: Repository<Audit>,
  ) {}

  @OnEvent('transfer.recorded')
  async audit({ id }: Transfer): Promise<void> {
    await this.audits.save({ transfer: id, entries: await this.ledger.countBy({ transfer: id }) });
  }
}

/** Provides the repository of each entity as `TypeOrmModule.forFeature` does, with the entity as its token. */
@Module({})
export class TypeOrmBankModule {
  static async forRoot(type: 'postgres' | 'mariadb', url: string, locks: LockManagerOptions): Promise<DynamicModule> {
    const entities = [Account, LedgerEntry, Audit];
    const dataSource = await new DataSource({ type, url, entities }).initialize();
    return {
      module: TypeOrmBankModule,
      imports: [LockModule.forRoot({ ...locks, transactions: fromTypeOrm(dataSource, { createTable: true }) })],
      providers: [
        { provide: DataSource, useValue: dataSource },
        ...entities.map((entity) => ({ provide: entity, useValue: dataSource.getRepository(entity) })),
        { provide: AccountsService, useClass: TypeOrmAccountsService },
        { provide: LedgerService, useClass: TypeOrmLedgerService },
        AuditListener,
      ],
      exports: [AccountsService, LedgerService],
    };
  }
}
