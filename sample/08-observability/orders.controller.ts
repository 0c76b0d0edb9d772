import { Controller, Get, Param, Post, Query } from '@nestjs/common';
import { Orders } from './orders.js';
import { LockEventCounter } from './lock-event-counter.js';

@Controller('orders')
export class OrdersController {
  constructor(
    private readonly orders: Orders,
    private readonly eventCounter: LockEventCounter,
  ) {}

  @Post(':id/shipment')
  ship(@Param('id') id: string, @Query('ms') ms = '500'): Promise<{ shipped: string }> {
    return this.orders.ship(id, Number(ms));
  }

  @Get('tally')
  counted(): Record<string, number> {
    return this.eventCounter.counts;
  }
}
