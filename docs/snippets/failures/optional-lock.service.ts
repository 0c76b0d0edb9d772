import { Injectable, Logger } from '@nestjs/common';
import { LockBackendError, LockService } from 'nestjs-locked';

@Injectable()
export class OptionalLockService {
  private readonly logger = new Logger(OptionalLockService.name);

  constructor(private readonly locks: LockService) {}

  async run<T>(key: string, work: () => Promise<T>): Promise<T> {
    let started = false;
    try {
      return await this.locks.run(key, { waitMs: 2_000 }, () => {
        started = true;
        return work();
      });
    } catch (error) {
      if (started || !(error instanceof LockBackendError)) throw error;
      this.logger.warn(`Running without the lock. ${error.message}`);
      return work();
    }
  }
}
