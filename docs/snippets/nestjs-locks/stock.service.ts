import { Injectable } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';

@Injectable()
export class StockService {
  @Locked((id: number) => `stock:${id}`, { waitMs: 2_000, leaseMs: 30_000 })
  async count(id: number): Promise<string> {
    return `Counted ${id} with the token ${LockService.current()?.fencingToken}`;
  }
}
