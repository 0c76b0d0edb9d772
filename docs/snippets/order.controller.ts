import { Orders } from './orders.js';
// #region locked
import { Controller, Param, Post } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Controller('orders')
export class OrderController {
  constructor(private readonly orders: Orders) {}

  @Post(':id/ship')
  @Locked((id: string) => `order:${id}`) // runs once at a time for each order, in all replicas
  async ship(@Param('id') id: string): Promise<string> {
    if (await this.orders.isShipped(id)) return `order ${id} was already shipped`;
    await this.orders.ship(id);
    return `order ${id} shipped`;
  }
}
// #endregion
