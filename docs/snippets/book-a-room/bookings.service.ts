import { ConflictException, Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource, LessThan, MoreThan } from 'typeorm';
import { Booking } from './booking.entity.js';

@Injectable()
export class BookingsService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((room: number) => `room:${room}`)
  async book(room: number, from: Date, to: Date, key: string): Promise<Booking> {
    return this.dataSource.transaction(async (manager) => {
      await fence(manager);
      const bookings = manager.getRepository(Booking);
      // A retried request gets the booking that its first attempt created.
      const existing = await bookings.findOneBy({ room, key });
      if (existing) return existing;

      const overlaps = await bookings.existsBy({
        room,
        from: LessThan(to),
        to: MoreThan(from),
      });
      if (overlaps) throw new ConflictException(`Room ${room} is taken at that time`);

      const booking = { room, key, from, to };
      await bookings.insert(booking);
      return booking;
    });
  }
}
