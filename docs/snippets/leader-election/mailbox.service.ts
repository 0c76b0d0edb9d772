import { setTimeout } from 'node:timers/promises';
import { Injectable, Logger, type OnApplicationBootstrap } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class MailboxService implements OnApplicationBootstrap {
  private readonly logger = new Logger(MailboxService.name);

  constructor(private readonly lockService: LockService) {}

  onApplicationBootstrap() {
    this.lockService
      .runAsLeader('mailbox', (lock) => this.poll(lock.signal))
      .catch((error: unknown) => this.logger.error(error));
  }

  private async poll(signal: AbortSignal) {
    while (!signal.aborted) {
      this.logger.log('Checking the mailbox');
      await setTimeout(1000, undefined, { signal });
    }
  }
}
