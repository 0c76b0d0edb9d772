import { Controller, Get, Param, ParseIntPipe } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Controller('cars')
export class CarsController {
  constructor(private readonly lockService: LockService) {}

  @Get(':id')
  async findOne(@Param('id', ParseIntPipe) id: number) {
    const { holders } = await this.lockService.inspect(`car:${id}`);
    const reservation = holders.find((holder) => holder.reservation)?.reservation;
    return { reservedBy: reservation?.owner ?? null };
  }
}
