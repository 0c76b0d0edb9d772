import { Injectable } from '@nestjs/common';
import { type Lock, LockService } from 'nestjs-locked';

@Injectable()
export class Rentals {
  constructor(private readonly locks: LockService) {}

  // #region reserve
  async reserve(car: string, customer: string): Promise<string> {
    const result = await this.locks.reserve(`car:${car}`, { owner: customer, ttlMs: 15 * 60_000 });
    if (result.reserved) return `yours until ${result.reservation.expiresAt.toISOString()}`;
    return `taken by ${result.holder.owner ?? 'a lock'}`;
  }
  // #endregion

  // #region extend
  async extend(car: string, customer: string): Promise<Date | undefined> {
    const target = { key: `car:${car}`, owner: customer };
    const reservation = await this.locks.extendReservation(target, { ttlMs: 15 * 60_000 });
    return reservation?.expiresAt;
  }
  // #endregion

  // #region release
  cancel(car: string, customer: string): Promise<boolean> {
    return this.locks.releaseReservation({ key: `car:${car}`, owner: customer });
  }
  // #endregion

  // #region run
  async pickUp(car: string, customer: string, signContract: (lock: Lock) => Promise<void>): Promise<void> {
    await this.locks.runWithReservation({ key: `car:${car}`, owner: customer }, (lock) => signContract(lock));
  }
  // #endregion

  // #region inspect
  async findCustomer(car: string): Promise<string | undefined> {
    const { holders } = await this.locks.inspect(`car:${car}`);
    return holders.find(({ reservation }) => reservation !== undefined)?.reservation?.owner;
  }
  // #endregion
}
