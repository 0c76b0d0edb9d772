import { AsyncResource } from 'node:async_hooks';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { Balances } from './balances.js';

/** Runs one task after the other, for all requests, as p-queue does. */
export interface TaskQueue {
  add<T>(task: () => Promise<T>): Promise<T>;
}

@Injectable()
export class Deposits {
  constructor(
    private readonly partner: TaskQueue,
    private readonly balances: Balances,
  ) {}

  async payIn(account: string, amount: number): Promise<void> {
    // #region bound
    await this.partner.add(AsyncResource.bind(() => this.deposit(account, amount)));
    // #endregion
  }

  @Locked((account: string) => `account:${account}`)
  async deposit(account: string, amount: number): Promise<void> {
    await this.balances.write(account, (await this.balances.read(account)) + amount);
  }
}
