import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { OrdersRepository } from './orders.repository.js';

@Injectable()
export class OrdersService {
  constructor(private readonly orders: OrdersRepository) {}

  @Locked((id: string) => `order:${id}`, { waitMs: 2_000 })
  async cancel(id: string): Promise<void> {
    if ((await this.orders.getStatus(id)) === 'paid') {
      await this.orders.setStatus(id, 'canceled');
    }
  }
}
