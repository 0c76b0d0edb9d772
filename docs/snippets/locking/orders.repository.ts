import { Injectable } from '@nestjs/common';

type OrderStatus = 'paid' | 'shipped' | 'canceled';

@Injectable()
export class OrdersRepository {
  private readonly statuses = new Map<number, OrderStatus>();

  async getStatus(id: number): Promise<OrderStatus> {
    return this.statuses.get(id) ?? 'paid';
  }

  async setStatus(id: number, status: OrderStatus): Promise<void> {
    this.statuses.set(id, status);
  }
}
