import { ConflictException, Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { OrdersRepository } from './orders.repository.js';

@Injectable()
export class OrdersService {
  constructor(private readonly orders: OrdersRepository) {}

  @Locked((id: number) => `order:${id}`)
  async ship(id: number): Promise<void> {
    const status = await this.orders.getStatus(id);
    if (status !== 'paid') throw new ConflictException(`The order is already ${status}`);
    await this.orders.setStatus(id, 'shipped');
  }

  @Locked((id: number) => `order:${id}`)
  async cancel(id: number): Promise<void> {
    const status = await this.orders.getStatus(id);
    if (status !== 'paid') throw new ConflictException(`The order is already ${status}`);
    await this.orders.setStatus(id, 'canceled');
  }
}
