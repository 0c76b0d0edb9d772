import { ConflictException, GoneException, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { Redis } from 'ioredis';
import { LockService, type Reservation } from 'nestjs-locked';

@Injectable()
export class Seats implements OnApplicationShutdown {
  private readonly database = new Redis(process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379');

  constructor(private readonly locks: LockService) {}

  // #region hold
  async hold(seat: string, cart: string): Promise<Reservation> {
    const result = await this.locks.reserve(`seat:${seat}`, { owner: cart, ttlMs: 10 * 60_000 });
    if (!result.reserved) throw new ConflictException({ heldUntil: result.holder.expiresAt });
    if ((await this.findBuyer(seat)) === null) return result.reservation;
    await this.locks.releaseReservation(result.reservation);
    throw new GoneException(`Seat ${seat} is sold`);
  }
  // #endregion

  async checkOut(seat: string, cart: string): Promise<void> {
    // #region check-out
    if ((await this.findBuyer(seat)) === cart) return; // the client has repeated its request
    await this.locks.runWithReservation({ key: `seat:${seat}`, owner: cart }, () => this.sell(seat, cart));
    await this.locks.releaseReservation({ key: `seat:${seat}`, owner: cart });
    // #endregion
  }

  onApplicationShutdown(): void {
    this.database.disconnect();
  }

  private findBuyer(seat: string): Promise<string | null> {
    return this.database.hget('sold', seat);
  }

  /** Keeps the first buyer of a seat, as a unique index does. */
  private async sell(seat: string, cart: string): Promise<void> {
    await this.database.hsetnx('sold', seat, cart);
    if ((await this.findBuyer(seat)) !== cart) throw new GoneException(`Seat ${seat} is sold`);
  }
}
