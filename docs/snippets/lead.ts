import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class Mailbox {
  constructor(private readonly locks: LockService) {}

  // #region lead
  async pollWhileLeading(): Promise<void> {
    await this.locks.runAsLeader('mailbox', async (lock) => {
      while (!lock.signal.aborted) await this.fetchMails(lock.signal);
    });
  }
  // #endregion

  readonly fetchedAt: number[] = [];

  private async fetchMails(signal: AbortSignal): Promise<void> {
    this.fetchedAt.push(Date.now());
    await sleep(10, undefined, { signal });
  }
}
