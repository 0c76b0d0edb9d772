import { Injectable } from '@nestjs/common';
import { LeaderElection } from 'nestjs-locked';
import type { Lock, OnLeadershipAcquired, OnLeadershipLost } from 'nestjs-locked';

@Injectable()
@LeaderElection('invoices')
export class InvoicesService implements OnLeadershipAcquired, OnLeadershipLost {
  private timer: NodeJS.Timeout | undefined;

  onLeadershipAcquired(lock: Lock) {
    this.timer = setInterval(() => {
      if (lock.held) console.log('Sending the next invoice');
    }, 500);
  }

  onLeadershipLost() {
    clearInterval(this.timer);
    console.log('Stopped sending invoices');
  }
}
