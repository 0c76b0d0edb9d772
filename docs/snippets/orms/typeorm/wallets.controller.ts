import { Body, Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { WalletsService } from './wallets.service.js';

@Controller('wallets')
export class WalletsController {
  constructor(private readonly walletsService: WalletsService) {}

  @Post(':id/deposits')
  deposit(@Param('id', ParseIntPipe) id: number, @Body('amount', ParseIntPipe) amount: number) {
    return this.walletsService.deposit(id, amount);
  }
}
