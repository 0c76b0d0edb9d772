import { Injectable } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';

@Injectable()
export class StockService {
  @Locked((sku: string) => `stock:${sku}`, { waitMs: 2_000, leaseMs: 30_000 })
  async count(sku: string): Promise<string> {
    return `Counted ${sku} with the token ${LockService.current()?.fencingToken}`;
  }
}
