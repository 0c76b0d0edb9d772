import {
  BadRequestException,
  Body,
  Controller,
  Headers,
  Param,
  ParseDatePipe,
  ParseIntPipe,
  Post,
} from '@nestjs/common';
import { BookingsService } from './bookings.service.js';

@Controller('rooms')
export class BookingsController {
  constructor(private readonly bookingsService: BookingsService) {}

  @Post(':room/bookings')
  async book(
    @Param('room', ParseIntPipe) room: number,
    @Body('from', ParseDatePipe) from: Date,
    @Body('to', ParseDatePipe) to: Date,
    @Headers('idempotency-key') key?: string,
  ) {
    if (!key) throw new BadRequestException('Send an Idempotency-Key header');
    if (from >= to) throw new BadRequestException('A booking must end after it begins');
    return this.bookingsService.book(room, from, to, key);
  }
}
