import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { PaymentsService } from './payments.service.js';

@Controller('bookings')
export class PaymentsController {
  constructor(private readonly payments: PaymentsService) {}

  @Post(':id/pay')
  pay(@Param('id', ParseIntPipe) bookingId: number) {
    return this.payments.pay(bookingId);
  }
}
