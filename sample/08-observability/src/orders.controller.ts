import { Controller, DefaultValuePipe, Get, Param, ParseIntPipe, Post, Query } from '@nestjs/common';
import { LockEventCounter } from './lock-event-counter.js';
import { OrdersService } from './orders.service.js';

@Controller('orders')
export class OrdersController {
  constructor(
    private readonly orders: OrdersService,
    private readonly eventCounter: LockEventCounter,
  ) {}

  /** `ms` sets how long the shipment takes. */
  @Post(':id/shipment')
  ship(@Param('id', ParseIntPipe) id: number, @Query('ms', new DefaultValuePipe(500), ParseIntPipe) ms: number) {
    return this.orders.ship(id, ms);
  }

  @Get('tally')
  getEventCounts() {
    return this.eventCounter.counts;
  }
}
