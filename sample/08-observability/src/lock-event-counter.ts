import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

/** Counts the events of the lock service, for comparison with the metrics. */
@Injectable()
export class LockEventCounter {
  readonly counts: Record<string, number> = {};

  constructor(locks: LockService) {
    locks.subscribe(({ type }) => (this.counts[type] = (this.counts[type] ?? 0) + 1));
  }
}
