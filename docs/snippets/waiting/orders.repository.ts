import { Injectable } from '@nestjs/common';

type OrderStatus = 'paid' | 'shipped' | 'canceled';

@Injectable()
export class OrdersRepository {
  private readonly statuses = new Map<string, OrderStatus>();

  async getStatus(id: string): Promise<OrderStatus> {
    return this.statuses.get(id) ?? 'paid';
  }

  async setStatus(id: string, status: OrderStatus): Promise<void> {
    this.statuses.set(id, status);
  }
}
