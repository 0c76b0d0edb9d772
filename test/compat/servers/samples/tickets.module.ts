// Adds the service of "Preventing overselling" and a route to the root module of its page, as a reader does.
import { Controller, Headers, Param, Post } from '@nestjs/common';
import { AppModule } from '../../../../docs/snippets/book-a-room/postgres/app.module.js';
import { type Ticket, TicketsService } from '../../../../docs/snippets/last-seat/tickets.service.js';

@Controller('concerts')
class TicketsController {
  constructor(private readonly tickets: TicketsService) {}

  @Post(':concert/tickets')
  buy(@Param('concert') concert: string, @Headers('idempotency-key') key: string): Promise<Ticket> {
    return this.tickets.buy(concert, key);
  }
}

(Reflect.getMetadata('controllers', AppModule) as unknown[]).push(TicketsController);
(Reflect.getMetadata('providers', AppModule) as unknown[]).push(TicketsService);

export { AppModule };
