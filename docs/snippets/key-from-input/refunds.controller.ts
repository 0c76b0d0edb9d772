import {
  BadRequestException,
  Controller,
  type ExecutionContext,
  Param,
  ParseIntPipe,
  Post,
  UseInterceptors,
} from '@nestjs/common';
import { LockInterceptor } from 'nestjs-locked';

function getOrderKey(context: ExecutionContext) {
  const { id } = context.switchToHttp().getRequest().params;
  if (!/^\d{1,15}$/.test(id)) throw new BadRequestException('id must be an integer');
  return `order:${Number(id)}`;
}

@Controller('orders')
export class RefundsController {
  @Post(':id/refund')
  @UseInterceptors(LockInterceptor(getOrderKey))
  async refund(@Param('id', ParseIntPipe) id: number) {
    return { id };
  }
}
