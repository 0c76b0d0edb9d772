import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Ticket {
  @PrimaryColumn('text')
  seat!: string;

  @Column('text')
  userId!: string;
}
