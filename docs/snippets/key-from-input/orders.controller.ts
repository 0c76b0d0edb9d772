import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Controller('orders')
export class OrdersController {
  @Post(':id/ship')
  @Locked((id: number) => `order:${id}`)
  async ship(@Param('id', ParseIntPipe) id: number) {
    return { id };
  }
}
