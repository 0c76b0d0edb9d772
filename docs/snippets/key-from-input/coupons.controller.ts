import {
  BadRequestException,
  Body,
  Controller,
  type ExecutionContext,
  Post,
  UseInterceptors,
} from '@nestjs/common';
import { LockInterceptor } from 'nestjs-locked';

function getCouponKey(context: ExecutionContext) {
  const code: unknown = context.switchToHttp().getRequest().body?.code;
  if (typeof code !== 'string' || !/^[A-Z0-9]{1,20}$/.test(code)) {
    throw new BadRequestException('code must have 1 to 20 capital letters or digits');
  }
  return `coupon:${code}`;
}

@Controller('coupons')
export class CouponsController {
  @Post('redeem')
  @UseInterceptors(LockInterceptor(getCouponKey))
  async redeem(@Body('code') code: string) {
    return { code };
  }
}
