import { Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class ProcessedEvent {
  @PrimaryColumn('varchar', { length: 255 })
  id!: string;
}
