import { Controller, Delete, Headers, Param, ParseIntPipe, Post, Put } from '@nestjs/common';
import { type KeyHolder, LockService } from 'nestjs-locked';

const ttlMs = 60_000;

@Controller('documents/:id/editor')
export class DocumentsController {
  constructor(private readonly lockService: LockService) {}

  @Post()
  async open(
    @Param('id', ParseIntPipe) id: number,
    @Headers('x-user') user = 'guest',
  ): Promise<KeyHolder> {
    const result = await this.lockService.reserve(`document:${id}`, { owner: user, ttlMs });
    if (!result.reserved) return result.holder;

    // After a page reload, reserve() returns the existing reservation without extending it.
    const reservation = result.isNew
      ? result.reservation
      : await this.lockService.extendReservation(result.reservation, { ttlMs });
    // If the reservation expired between the two calls, start again.
    if (reservation === null) return this.open(id, user);
    return { owner: reservation.owner, expiresAt: reservation.expiresAt };
  }

  @Put()
  async keepOpen(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    const target = { key: `document:${id}`, owner: user };
    return (await this.lockService.extendReservation(target, { ttlMs })) !== null;
  }

  @Delete()
  async close(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    return this.lockService.releaseReservation({ key: `document:${id}`, owner: user });
  }
}
