import { Body, Controller, ParseUUIDPipe, Post } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Controller('carts')
export class CartsController {
  @Post('checkout')
  @Locked((cartId: string) => `cart:${cartId.toLowerCase()}`)
  async checkOut(@Body('cartId', ParseUUIDPipe) cartId: string) {
    return { cartId };
  }
}
