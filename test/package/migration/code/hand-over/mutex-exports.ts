import type { Redis } from 'ioredis';
import { Mutex } from 'redis-semaphore';
import type { Exports, Queue, Write } from './exports.interface.js';

interface ExportJob {
  readonly account: string;
  readonly identifier: string;
}

export class MutexExports implements Exports<ExportJob> {
  constructor(
    private readonly redis: Redis,
    private readonly queue: Queue<ExportJob>,
    private readonly write: Write,
  ) {}

  // #region hand-over
  async start(account: string): Promise<void> {
    const options = { lockTimeout: 3_600_000, refreshInterval: 0, acquireAttemptsLimit: 1 };
    const mutex = new Mutex(this.redis, `export:${account}`, options);
    if (await mutex.tryAcquire()) await this.queue.add({ account, identifier: mutex.identifier });
  }

  async process({ account, identifier }: ExportJob): Promise<void> {
    const mutex = new Mutex(this.redis, `export:${account}`, { identifier, acquiredExternally: true });
    await mutex.acquire();
    try {
      await this.write(account);
    } finally {
      await mutex.release();
    }
  }
  // #endregion
}
