import { type ServerResponse } from 'node:http';
import { Body, Controller, Get, HttpException, Param, ParseIntPipe, Post, Put, Res } from '@nestjs/common';
import { BoxOfficeService, type Ticket } from './box-office.service.js';
import { SeatStore } from './seat.store.js';

@Controller('events/:event')
export class BoxOfficeController {
  constructor(
    private readonly boxOffice: BoxOfficeService,
    private readonly seats: SeatStore,
  ) {}

  @Put()
  putOnSale(@Param('event') event: string, @Body('seats', ParseIntPipe) seats: number): Promise<void> {
    return this.seats.putOnSale(event, seats);
  }

  @Get()
  async countFreeSeats(@Param('event') event: string): Promise<{ free: number }> {
    return { free: (await this.seats.findFree(event)).length };
  }

  @Post('seats/:seat')
  reserveSeat(
    @Param('event') event: string,
    @Param('seat', ParseIntPipe) seat: number,
    @Body('forMs', ParseIntPipe) forMs: number,
    @Body('buyer') buyer = 'anonymous',
    @Res({ passthrough: true }) response: ServerResponse,
  ): Promise<Ticket> {
    const cancelled = new AbortController();
    // The status that nginx uses for a request that the client has cancelled.
    response.once('close', () => cancelled.abort(new HttpException('The buyer has cancelled', 499)));
    return this.boxOffice.reserveSeat(event, seat, buyer, forMs, cancelled.signal);
  }

  @Post('tickets/unlocked')
  buyUnlocked(@Param('event') event: string, @Body('buyer') buyer = 'anonymous'): Promise<Ticket> {
    return this.boxOffice.sellUnlocked(event, buyer);
  }

  @Post('tickets/locked')
  buyLocked(@Param('event') event: string, @Body('buyer') buyer = 'anonymous'): Promise<Ticket> {
    return this.boxOffice.sellLocked(event, buyer);
  }
}
