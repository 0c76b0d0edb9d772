import { setTimeout } from 'node:timers/promises';
import { ConflictException, Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Injectable()
export class CouponsService {
  /** Stands for a table of your database. */
  private readonly redeemed = new Set<number>();

  @Locked((id: number) => `coupon:${id}`)
  async redeem(id: number) {
    if (this.redeemed.has(id)) throw new ConflictException('The coupon is already redeemed');
    // Stands for slow work between the check and the write. Without the lock, other requests pass the check meanwhile.
    await setTimeout(1000);
    this.redeemed.add(id);
    return { redeemed: id };
  }
}
