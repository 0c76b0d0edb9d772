import { setTimeout } from 'node:timers/promises';
import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Controller('orders')
export class OrdersController {
  @Post(':id/ship')
  @Locked((id: number) => `order:${id}`)
  async ship(@Param('id', ParseIntPipe) id: number) {
    const startedAt = new Date();
    await setTimeout(2000); // Stands for your own work.
    return { id, startedAt, endedAt: new Date() };
  }
}
