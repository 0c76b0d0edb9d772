import { BadRequestException, Controller, Headers, Param, Post } from '@nestjs/common';
import { type Ticket, TicketsService } from './tickets.service.js';

@Controller('concerts')
export class TicketsController {
  constructor(private readonly ticketsService: TicketsService) {}

  @Post(':concert/tickets')
  async buy(@Param('concert') concert: string, @Headers('idempotency-key') key?: string): Promise<Ticket> {
    if (!key) throw new BadRequestException('Send an Idempotency-Key header');
    return this.ticketsService.buy(concert, key);
  }
}
