import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class StuckLocksService {
  constructor(private readonly locks: LockService) {}

  async release(key: string): Promise<void> {
    const { holders } = await this.locks.inspect(key);
    for (const { claim } of holders) {
      await this.locks.forceRelease(key, { claim });
    }
  }
}
