import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Mutex } from 'redis-semaphore';
import { ExportWriter } from '../export-writer.js';
import { ExportsQueue } from '../exports.queue.js';

interface ExportJob {
  readonly account: number;
  readonly identifier: string;
}

@Injectable()
export class ExportsService {
  constructor(
    private readonly redis: Redis,
    private readonly queue: ExportsQueue<ExportJob>,
    private readonly writer: ExportWriter,
  ) {}

  async start(account: number): Promise<void> {
    const options = { lockTimeout: 3_600_000, refreshInterval: 0, acquireAttemptsLimit: 1 };
    const mutex = new Mutex(this.redis, `export:${account}`, options);
    if (await mutex.tryAcquire()) {
      await this.queue.add({ account, identifier: mutex.identifier });
    }
  }

  async process({ account, identifier }: ExportJob): Promise<void> {
    const mutex = new Mutex(this.redis, `export:${account}`, {
      identifier,
      acquiredExternally: true,
    });
    await mutex.acquire();
    try {
      await this.writer.write(account);
    } finally {
      await mutex.release();
    }
  }
}
