import {
  ConflictException,
  Controller,
  Delete,
  Headers,
  Param,
  ParseIntPipe,
  Post,
} from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Controller('cars/:id/reservation')
export class RentalsController {
  constructor(private readonly lockService: LockService) {}

  @Post()
  async reserve(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    const result = await this.lockService.reserve(`car:${id}`, {
      owner: user,
      ttlMs: 15 * 60_000,
    });
    if (!result.reserved) throw new ConflictException('This car is already reserved');
    return { expiresAt: result.reservation.expiresAt };
  }

  @Delete()
  async release(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    const target = { key: `car:${id}`, owner: user };
    return { released: await this.lockService.releaseReservation(target) };
  }
}
