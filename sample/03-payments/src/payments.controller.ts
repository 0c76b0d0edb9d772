import { BadRequestException, Body, Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { PaymentsService } from './payments.service.js';

@Controller('bookings')
export class PaymentsController {
  constructor(private readonly payments: PaymentsService) {}

  @Post(':id/pay')
  pay(@Param('id', ParseIntPipe) bookingId: number, @Body('amount', ParseIntPipe) amount: number) {
    if (amount <= 0) throw new BadRequestException('The amount must be positive');
    return this.payments.pay(bookingId, amount);
  }
}
