import { Controller } from '@nestjs/common';
import { EventPattern, MessagePattern, Payload } from '@nestjs/microservices';
import { Locked } from 'nestjs-locked';
import { StockRepository } from './stock.repository.js';

export interface Pieces {
  readonly item: string;
  readonly pieces: number;
}

const getStockKey = ({ item }: Pieces): string => `stock:${item}`;

/** Changes the stock of each item once at a time. Both handlers use the same lock, in all replicas. */
@Controller()
export class StockController {
  constructor(private readonly stock: StockRepository) {}

  /** Resolves to whether there were enough pieces. */
  @MessagePattern('reserve')
  @Locked(getStockKey)
  async reserve(@Payload() { item, pieces }: Pieces): Promise<boolean> {
    const available = await this.stock.read(item);
    if (available < pieces) return false;
    await this.stock.write(item, available - pieces);
    return true;
  }

  @EventPattern('delivered')
  @Locked(getStockKey)
  async delivered(@Payload() { item, pieces }: Pieces): Promise<void> {
    await this.stock.write(item, (await this.stock.read(item)) + pieces);
  }

  @MessagePattern('count')
  count(@Payload() item: string): Promise<number> {
    return this.stock.read(item);
  }
}
