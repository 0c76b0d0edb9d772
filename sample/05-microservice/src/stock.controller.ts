import { Controller, ParseIntPipe } from '@nestjs/common';
import { EventPattern, MessagePattern, Payload, RpcException } from '@nestjs/microservices';
import { Locked } from 'nestjs-locked';
import { StockRepository } from './stock.repository.js';

const getStockKey = (itemId: number) => `stock:${itemId}`;

/** Both handlers that change the stock of an item use the same key. */
@Controller()
export class StockController {
  constructor(private readonly stock: StockRepository) {}

  /** Resolves to whether there were enough pieces. */
  @MessagePattern('sell')
  @Locked(getStockKey)
  async sell(@Payload('itemId', ParseIntPipe) itemId: number, @Payload('pieces', ParseIntPipe) pieces: number) {
    if (pieces <= 0) throw new RpcException('pieces must be positive');
    const available = await this.stock.read(itemId);
    if (available < pieces) return false;
    await this.stock.write(itemId, available - pieces);
    return true;
  }

  /**
   * Adds one piece to the stock. Nobody sends an event again if its handler fails, so this one waits without a limit.
   * To survive a crash or an outage of the backend as well, use a broker that delivers events again.
   */
  @EventPattern('delivered')
  @Locked(getStockKey, { waitMs: Infinity })
  async deliver(@Payload('itemId', ParseIntPipe) itemId: number) {
    await this.stock.write(itemId, (await this.stock.read(itemId)) + 1);
  }

  @MessagePattern('count')
  count(@Payload('itemId', ParseIntPipe) itemId: number) {
    return this.stock.read(itemId);
  }
}
