import { Injectable } from '@nestjs/common';
import { LockFactory } from '@verrou/core';
import type { SerializedLock } from '@verrou/core/types';
import { ExportWriter } from '../export-writer.js';
import { ExportsQueue } from '../exports.queue.js';

interface ExportJob {
  readonly account: number;
  readonly lock: SerializedLock;
}

@Injectable()
export class ExportsService {
  constructor(
    private readonly verrou: LockFactory,
    private readonly queue: ExportsQueue<ExportJob>,
    private readonly writer: ExportWriter,
  ) {}

  async start(account: number): Promise<void> {
    const lock = this.verrou.createLock(`export:${account}`, '1h');
    if (await lock.acquireImmediately()) {
      await this.queue.add({ account, lock: lock.serialize() });
    }
  }

  async process({ account, lock }: ExportJob): Promise<void> {
    try {
      await this.writer.write(account);
    } finally {
      await this.verrou.restoreLock(lock).release();
    }
  }
}
