import { Controller, Delete, Headers, Param, Post, Put } from '@nestjs/common';
import { type KeyHolder, LockService, type Reservation } from 'nestjs-locked';
import { Documents } from './documents.js';
import { Seats } from './seats.js';

/** The headers `Cart` and `User` stand for the session. Never let a real client choose the owner of a reservation. */
@Controller()
export class AppController {
  constructor(
    private readonly seats: Seats,
    private readonly documents: Documents,
    private readonly locks: LockService,
  ) {}

  @Post('seats/:seat/hold')
  hold(@Param('seat') seat: string, @Headers('cart') cart = 'guest'): Promise<Reservation> {
    return this.seats.hold(seat, cart);
  }

  @Post('seats/:seat/checkout')
  checkOut(@Param('seat') seat: string, @Headers('cart') cart = 'guest'): Promise<void> {
    return this.seats.checkOut(seat, cart);
  }

  @Post('documents/:id/editor')
  edit(@Param('id') id: string, @Headers('user') user = 'guest'): Promise<KeyHolder> {
    return this.documents.edit(id, user);
  }

  @Put('documents/:id/editor')
  keepEditing(@Param('id') id: string, @Headers('user') user = 'guest'): Promise<boolean> {
    return this.documents.keepEditing(id, user);
  }

  @Delete('documents/:id/editor')
  stopEditing(@Param('id') id: string, @Headers('user') user = 'guest'): Promise<boolean> {
    return this.documents.stopEditing(id, user);
  }

  // #region cool-down
  @Post('users/:id/reset-mail')
  async sendResetMail(@Param('id') id: string): Promise<void> {
    const { reserved } = await this.locks.reserve(`reset-mail:${id}`, { ttlMs: 5 * 60_000 });
    if (reserved) console.log(`sends a mail to ${id}`);
  }
  // #endregion
}
