import { Injectable } from '@nestjs/common';
import { Transactional } from '@nestjs-cls/transactional';
import { Locked } from 'nestjs-locked';

export interface Transfer {
  readonly id: number;
  readonly from: number;
  readonly to: number;
  readonly amount: number;
}

export class InsufficientFundsError extends Error {}

/** Stands for a request to another system, during which the transaction is open and idle. */
export abstract class FraudService {
  abstract check(transfer: Transfer): Promise<void>;
}

export abstract class AccountsService {
  /** Calls `fence()` with the transaction of the running code. */
  abstract fence(): Promise<void>;
  abstract getBalance(id: number): Promise<number>;
  abstract setBalance(id: number, balance: number): Promise<void>;
}

export abstract class LedgerService {
  /** Writes one entry for each of the two accounts. Its `@Transactional()` joins the transaction of the transfer. */
  abstract record(transfer: Transfer): Promise<void>;
}

@Injectable()
export class TransfersService {
  constructor(
    private readonly accounts: AccountsService,
    private readonly ledger: LedgerService,
    private readonly fraud: FraudService,
  ) {}

  /** Checks the funds last, so that a declined transfer has writes to roll back. */
  @Locked(({ from, to }: Transfer) => [`account:${from}`, `account:${to}`], { onLost: 'ignore' })
  @Transactional()
  async transfer(transfer: Transfer): Promise<void> {
    await this.accounts.fence();
    const { from, to, amount } = transfer;
    const fromBalance = await this.accounts.getBalance(from);
    const toBalance = await this.accounts.getBalance(to);
    await this.accounts.setBalance(to, toBalance + amount);
    await this.fraud.check(transfer);
    await this.ledger.record(transfer);
    if (fromBalance < amount) throw new InsufficientFundsError(`Account ${from} has less than ${amount}.`);
    await this.accounts.setBalance(from, fromBalance - amount);
  }
}
