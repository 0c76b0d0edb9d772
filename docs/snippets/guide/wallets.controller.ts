import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { WalletsService } from './wallets.service.js';

@Controller('wallets')
export class WalletsController {
  constructor(private readonly wallets: WalletsService) {}

  @Post(':id/deposit/:amount')
  deposit(
    @Param('id', ParseIntPipe) id: number,
    @Param('amount', ParseIntPipe) amount: number,
  ) {
    return this.wallets.deposit(id, amount);
  }
}
