import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Booking {
  @PrimaryColumn('int')
  room!: number;

  /** The idempotency key of the client. */
  @PrimaryColumn('varchar', { length: 100 })
  key!: string;

  @Column('datetime')
  from!: Date;

  @Column('datetime')
  to!: Date;
}
