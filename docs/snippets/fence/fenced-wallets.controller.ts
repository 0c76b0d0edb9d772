import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { FencedWalletsService } from './fenced-wallets.service.js';

@Controller('fenced-wallets')
export class FencedWalletsController {
  constructor(private readonly wallets: FencedWalletsService) {}

  @Post(':id/deposit/:amount')
  async deposit(
    @Param('id', ParseIntPipe) id: number,
    @Param('amount', ParseIntPipe) amount: number,
  ) {
    return { balance: await this.wallets.deposit(id, amount) };
  }
}
