import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, NotFoundException } from '@nestjs/common';

/**
 * The seats of each event with their buyers, as in a database without transactions. A read and a write take a round
 * trip each, and other requests may come between the two.
 */
@Injectable()
export class SeatStore {
  /** The seats of each event, in order. Each has its buyer, or null. */
  private readonly events = new Map<string, (string | null)[]>();

  async putOnSale(event: string, seats: number): Promise<void> {
    await roundTrip();
    this.events.set(
      event,
      Array.from({ length: seats }, () => null),
    );
  }

  async findFree(event: string): Promise<number[]> {
    await roundTrip();
    return this.getSeats(event).flatMap((buyer, seat) => (buyer === null ? [seat] : []));
  }

  async assign(event: string, seat: number, buyer: string): Promise<void> {
    await roundTrip();
    this.getSeats(event)[seat] = buyer;
  }

  private getSeats(event: string): (string | null)[] {
    const seats = this.events.get(event);
    if (seats === undefined) throw new NotFoundException(`no event ${event} is on sale`);
    return seats;
  }
}

function roundTrip(): Promise<void> {
  return sleep(1 + Math.random() * 2);
}
