import { Controller, GoneException, Headers, Param, ParseIntPipe, Post } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Controller('cars/:id/extension')
export class ExtensionsController {
  constructor(private readonly lockService: LockService) {}

  @Post()
  async extend(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    const target = { key: `car:${id}`, owner: user };
    const extended = await this.lockService.extendReservation(target, { ttlMs: 15 * 60_000 });
    if (extended === null) throw new GoneException('You have no reservation for this car');
    return { expiresAt: extended.expiresAt };
  }
}
