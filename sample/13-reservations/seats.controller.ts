import { ConflictException, Controller, GoneException, Headers, Param, Post } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { SeatsRepository } from './seats.repository.js';

@Controller('seats/:seat')
export class SeatsController {
  constructor(
    private readonly lockService: LockService,
    private readonly seats: SeatsRepository,
  ) {}

  @Post('hold')
  async hold(@Param('seat') seat: string, @Headers('x-cart') cart = 'guest') {
    const options = { owner: cart, ttlMs: 10 * 60_000 };
    const result = await this.lockService.reserve(`seat:${seat}`, options);
    if (!result.reserved) throw new ConflictException({ heldUntil: result.holder.expiresAt });

    if ((await this.seats.findBuyer(seat)) !== null) {
      await this.lockService.releaseReservation(result.reservation);
      throw new GoneException(`Seat ${seat} is sold`);
    }
    return { expiresAt: result.reservation.expiresAt };
  }

  @Post('checkout')
  async checkOut(@Param('seat') seat: string, @Headers('x-cart') cart = 'guest') {
    // If this cart has already bought the seat, the client has repeated its request.
    if ((await this.seats.findBuyer(seat)) === cart) return;

    const target = { key: `seat:${seat}`, owner: cart };
    await this.lockService.runWithReservation(target, () => this.seats.sell(seat, cart));
    await this.lockService.releaseReservation(target);
  }
}
