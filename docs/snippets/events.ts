import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';

@Injectable()
export class Alerts {
  readonly sent: string[] = [];

  constructor(locks: LockService) {
    // #region events
    locks.subscribe((event) => {
      if (event.type === 'lost') this.alert(`Lock ${event.key} was lost: ${event.reason}`);
    });
    // #endregion
  }

  private alert(text: string): void {
    this.sent.push(text);
  }
}
