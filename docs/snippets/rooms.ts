import { ConflictException, Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { currentTransaction } from 'nestjs-locked/transactions';
import { Column, DataSource, Entity, LessThan, MoreThan, PrimaryColumn } from 'typeorm';

@Entity()
export class Booking {
  @PrimaryColumn('varchar', { length: 100 })
  room!: string;

  /** The Idempotency-Key of the client. */
  @PrimaryColumn('varchar', { length: 100 })
  key!: string;

  @Column('datetime')
  from!: Date;

  @Column('datetime')
  to!: Date;
}

@Injectable()
export class Rooms {
  constructor(private readonly dataSource: DataSource) {}

  // #region book
  @Locked((room: string) => `room:${room}`, { transaction: true })
  async book(room: string, from: Date, to: Date, key: string): Promise<Booking> {
    const bookings = currentTransaction(this.dataSource).getRepository(Booking);
    const first = await bookings.findOneBy({ room, key });
    if (first) return first; // the client repeats its request
    const overlaps = await bookings.existsBy({ room, from: LessThan(to), to: MoreThan(from) });
    if (overlaps) throw new ConflictException(`Room ${room} is taken at that time`);
    const booking = { room, key, from, to };
    await bookings.insert(booking);
    return booking;
  }
  // #endregion
}
