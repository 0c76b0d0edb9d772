import { Injectable } from '@nestjs/common';
import { type KeyHolder, LockService } from 'nestjs-locked';

@Injectable()
export class Documents {
  constructor(private readonly locks: LockService) {}

  async edit(id: string, user: string): Promise<KeyHolder> {
    // #region edit
    const result = await this.locks.reserve(`document:${id}`, { owner: user, ttlMs: 60_000 });
    if (!result.reserved) return result.holder;
    if (result.isNew) return result.reservation;
    return (await this.locks.extendReservation(result.reservation, { ttlMs: 60_000 })) ?? this.edit(id, user);
    // #endregion
  }

  // #region extend
  async keepEditing(id: string, user: string): Promise<boolean> {
    return (await this.locks.extendReservation({ key: `document:${id}`, owner: user }, { ttlMs: 60_000 })) !== null;
  }

  stopEditing(id: string, user: string): Promise<boolean> {
    return this.locks.releaseReservation({ key: `document:${id}`, owner: user });
  }
  // #endregion
}
