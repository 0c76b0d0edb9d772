import { ConflictException, Injectable, UnprocessableEntityException } from '@nestjs/common';
import { Pool } from 'pg';

export interface Booking {
  id: string;
  room: number;
  from: Date;
  to: Date;
}

@Injectable()
export class BookingsService {
  constructor(private readonly pool: Pool) {}

  async book(room: number, from: Date, to: Date, key: string): Promise<Booking> {
    await this.pool.query(
      `INSERT INTO booking (client_key, room, during) VALUES ($1, $2, tstzrange($3, $4))
       ON CONFLICT DO NOTHING`,
      [key, room, from, to],
    );
    const { rows } = await this.pool.query<Booking>(
      `SELECT id, room, lower(during) AS "from", upper(during) AS "to"
       FROM booking WHERE client_key = $1`,
      [key],
    );
    const [booking] = rows;
    if (!booking) throw new ConflictException(`Room ${room} is taken at that time`);
    if (booking.room !== room || +booking.from !== +from || +booking.to !== +to) {
      throw new UnprocessableEntityException('This Idempotency-Key belongs to another booking');
    }
    return booking;
  }
}
