import { Body, Controller, Post } from '@nestjs/common';
import { ParseSeatsPipe } from './parse-seats.pipe.js';
import { SeatsService } from './seats.service.js';
import { UserId } from './user-id.decorator.js';

@Controller('seats')
export class SeatsController {
  constructor(private readonly seatsService: SeatsService) {}

  @Post('hold')
  hold(@UserId() userId: string, @Body('seats', ParseSeatsPipe) seats: string[]) {
    return this.seatsService.hold(userId, seats);
  }

  @Post('checkout')
  checkOut(@UserId() userId: string, @Body('seats', ParseSeatsPipe) seats: string[]) {
    return this.seatsService.checkOut(userId, seats);
  }
}
