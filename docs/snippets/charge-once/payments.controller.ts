import {
  BadRequestException,
  Body,
  Controller,
  Headers,
  Param,
  ParseIntPipe,
  Post,
} from '@nestjs/common';
import { PaymentsService } from './payments.service.js';

@Controller('bookings')
export class PaymentsController {
  constructor(private readonly paymentsService: PaymentsService) {}

  @Post(':id/pay')
  pay(
    @Param('id', ParseIntPipe) id: number,
    @Body('amount', ParseIntPipe) amount: number,
    @Headers('idempotency-key') key?: string,
  ) {
    if (!key || amount <= 0)
      throw new BadRequestException('Send an Idempotency-Key header and a positive amount');
    return this.paymentsService.pay(id, key, amount);
  }
}
