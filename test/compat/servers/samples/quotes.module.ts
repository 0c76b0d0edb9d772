// An application around the semaphore of docs/locking.md.
import { Controller, Get, Module, Param } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { QuotesService } from '../../../../docs/snippets/semaphore/quotes.service.js';

@Controller('quotes')
class QuotesController {
  constructor(private readonly quotes: QuotesService) {}

  @Get(':symbol')
  async quote(@Param('symbol') symbol: string): Promise<{ symbol: string; price: number }> {
    return { symbol, price: await this.quotes.getPrice(symbol) };
  }
}

@Module({
  imports: [
    ConfigModule.forRoot(),
    LockModule.forRoot({ backend: new RedisBackend({ url: process.env['REDIS_URL']! }) }),
  ],
  controllers: [QuotesController],
  providers: [QuotesService],
})
export class AppModule {}
