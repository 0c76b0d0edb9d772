import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Wallet {
  @PrimaryColumn('int')
  id!: number;

  @Column('int')
  balance!: number;
}
