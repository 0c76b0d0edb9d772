import { Injectable, Logger, type OnModuleInit } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class LockEventsService implements OnModuleInit {
  private readonly logger = new Logger(LockEventsService.name);

  constructor(private readonly locks: LockService) {}

  onModuleInit(): void {
    this.locks.subscribe((event) => {
      if (event.type === 'lost') {
        this.logger.error(`Lock ${event.key} was lost: ${event.reason}`);
      }
    });
  }
}
