import { setTimeout as sleep } from 'node:timers/promises';
import { ConflictException, Injectable } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';
import { SeatStore } from './seat.store.js';

export interface Ticket {
  readonly event: string;
  readonly seat: number;
  readonly buyer: string;
}

/** Sells tickets with and without a lock. Both methods run the same code, and differ only in the decorator. */
@Injectable()
export class BoxOfficeService {
  constructor(private readonly seats: SeatStore) {}

  sellUnlocked(event: string, buyer: string): Promise<Ticket> {
    return this.sell(event, buyer);
  }

  // A buyer takes any free seat, so the lock must be on the whole event.
  @Locked((event: string) => `event:${event}`, { waitMs: 10_000 })
  sellLocked(event: string, buyer: string): Promise<Ticket> {
    return this.sell(event, buyer);
  }

  /**
   * Keeps a seat for one buyer while the buyer decides. Ends early if the request is cancelled or the lock is taken
   * away.
   */
  @Locked((event: string, seat: number) => `event:${event}:seat:${seat}`, {
    waitMs: 15_000,
    signal: (_event: string, _seat: number, _buyer: string, _forMs: number, cancelled: AbortSignal) => cancelled,
  })
  async reserveSeat(
    event: string,
    seat: number,
    buyer: string,
    forMs: number,
    cancelled: AbortSignal,
  ): Promise<Ticket> {
    const signal = AbortSignal.any([cancelled, LockService.current()!.signal]);
    await sleep(forMs, undefined, { signal }).catch(() => signal.throwIfAborted());
    return { event, seat, buyer };
  }

  private async sell(event: string, buyer: string): Promise<Ticket> {
    const free = await this.seats.findFree(event);
    // Takes a random seat, so that buyers rarely want the same one.
    const seat = free[Math.floor(Math.random() * free.length)];
    if (seat === undefined) throw new ConflictException(`${event} is sold out`);
    await this.seats.assign(event, seat, buyer);
    return { event, seat, buyer };
  }
}
