import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { CouponsService } from './coupons.service.js';

@Controller('coupons')
export class CouponsController {
  constructor(private readonly coupons: CouponsService) {}

  // ParseIntPipe turns /7 and /07 into the same number, so both requests get the same lock.
  @Post(':id/redeem')
  redeem(@Param('id', ParseIntPipe) id: number) {
    return this.coupons.redeem(id);
  }
}
