import { Controller, Get, Param } from '@nestjs/common';
import { QuotesService } from './quotes.service.js';

@Controller('quotes')
export class QuotesController {
  constructor(private readonly quotes: QuotesService) {}

  @Get(':symbol')
  async quote(@Param('symbol') symbol: string): Promise<{ symbol: string; price: number }> {
    return { symbol, price: await this.quotes.getPrice(symbol) };
  }
}
