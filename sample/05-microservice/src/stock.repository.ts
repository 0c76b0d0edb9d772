import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';

/** Stands for a table of your database. A read and a write take a round trip each. */
@Injectable()
export class StockRepository {
  private readonly pieces = new Map<number, number>();

  async read(itemId: number): Promise<number> {
    await setTimeout(20);
    return this.pieces.get(itemId) ?? 0;
  }

  async write(itemId: number, pieces: number): Promise<void> {
    await setTimeout(20);
    this.pieces.set(itemId, pieces);
  }
}
