import { Injectable } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-locked';

@Injectable()
export class Imports {
  // #region overlapping
  @Interval(60_000)
  @OnOneInstance()
  @WithoutOverlapping()
  async importOrders(): Promise<void> {
    // runs on one replica, and never beside an earlier run
  }
  // #endregion
}
