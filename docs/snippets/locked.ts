import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

export interface Order {
  readonly id: string;
}

@Injectable()
export class Shop {
  readonly id = 'main-street';
  readonly done: string[] = [];

  // #region constant
  @Locked('catalogue') // the same key for all calls
  async rebuildCatalogue(): Promise<void> {
    this.done.push('catalogue');
  }
  // #endregion

  // #region arguments
  @Locked((order: Order) => `order:${order.id}`)
  async ship(order: Order): Promise<void> {
    this.done.push(`shipped ${order.id}`);
  }
  // #endregion

  // #region wait
  @Locked((order: Order) => `order:${order.id}`, { waitMs: 2_000 })
  async cancel(order: Order): Promise<void> {
    this.done.push(`cancelled ${order.id}`);
  }
  // #endregion

  // #region several
  @Locked(function (this: Shop, from: string, to: string) {
    return [`${this.id}:shelf:${from}`, `${this.id}:shelf:${to}`];
  })
  async move(from: string, to: string): Promise<void> {
    this.done.push(`${from} → ${to}`);
  }
  // #endregion

  // #region skip
  @Locked('report', { onBusy: 'skip' }) // returns undefined while another call runs
  async report(): Promise<string | undefined> {
    return 'reported';
  }
  // #endregion
}
