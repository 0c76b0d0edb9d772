import { Controller, DefaultValuePipe, Get, Param, ParseIntPipe, Post, Query } from '@nestjs/common';
import { LockEventCounter } from './lock-event-counter.js';
import { OrdersService } from './orders.service.js';

@Controller('orders')
export class OrdersController {
  constructor(
    private readonly orders: OrdersService,
    private readonly eventCounter: LockEventCounter,
  ) {}

  /** `ms` sets how long the shipment takes, for experiments with the metrics. */
  @Post(':id/shipment')
  ship(@Param('id', ParseIntPipe) id: number, @Query('ms', new DefaultValuePipe(500), ParseIntPipe) ms: number) {
    return this.orders.ship(id, Math.min(ms, 120_000));
  }

  /** Returns how often each lock event has happened, for comparison with the metrics. */
  @Get('tally')
  getEventCounts() {
    return this.eventCounter.counts;
  }
}
