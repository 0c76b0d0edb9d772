import type { LockFactory } from '@verrou/core';
import type { SerializedLock } from '@verrou/core/types';
import type { Exports, Queue, Write } from './exports.interface.js';

interface ExportJob {
  readonly account: string;
  readonly lock: SerializedLock;
}

export class VerrouExports implements Exports<ExportJob> {
  constructor(
    private readonly verrou: LockFactory,
    private readonly queue: Queue<ExportJob>,
    private readonly write: Write,
  ) {}

  // #region hand-over
  async start(account: string): Promise<void> {
    const lock = this.verrou.createLock(`export:${account}`, '1h');
    if (await lock.acquireImmediately()) await this.queue.add({ account, lock: lock.serialize() });
  }

  async process({ account, lock }: ExportJob): Promise<void> {
    try {
      await this.write(account);
    } finally {
      await this.verrou.restoreLock(lock).release();
    }
  }
  // #endregion
}
