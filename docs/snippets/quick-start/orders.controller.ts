import { setTimeout } from 'node:timers/promises';
import { Controller, Param, Post } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Controller('orders')
export class OrdersController {
  @Post(':id/ship')
  @Locked((id: string) => `order:${id}`)
  async ship(@Param('id') id: string) {
    const startedAt = new Date();
    await setTimeout(2000);
    return { id, startedAt, endedAt: new Date() };
  }
}
