import { Logger } from '@nestjs/common';

const LOG_INTERVAL_MS = 1_000;

/**
 * Logs failed logins with at most one line a second, so that an attacker cannot flood the log. The first one is logged
 * at once. Those that follow within a second are logged together at the end of that second.
 */
export class FailedLoginLog {
  private readonly logger = new Logger('LockDashboard');
  private isPaused = false;
  private pendingCount = 0;
  private lastAddress = '';

  add(address: string): void {
    this.pendingCount += 1;
    this.lastAddress = address;
    if (!this.isPaused) this.flush();
  }

  private flush(): void {
    this.isPaused = this.pendingCount > 0;
    if (!this.isPaused) return;
    const others = this.pendingCount > 1 ? ` (and ${this.pendingCount - 1} more in the last second)` : '';
    this.logger.warn(`Wrong user name or password for the lock dashboard from ${this.lastAddress}${others}`);
    this.pendingCount = 0;
    setTimeout(() => this.flush(), LOG_INTERVAL_MS).unref();
  }
}
