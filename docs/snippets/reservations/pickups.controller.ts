import { Controller, Headers, Logger, Param, ParseIntPipe, Post } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Controller('cars/:id/pickup')
export class PickupsController {
  private readonly logger = new Logger(PickupsController.name);

  constructor(private readonly lockService: LockService) {}

  @Post()
  async pickUp(@Param('id', ParseIntPipe) id: number, @Headers('x-user') user = 'guest') {
    const target = { key: `car:${id}`, owner: user };
    await this.lockService.runWithReservation(target, async () => {
      this.logger.log(`Renting car ${id} to ${user}`);
    });
    await this.lockService.releaseReservation(target);
  }
}
