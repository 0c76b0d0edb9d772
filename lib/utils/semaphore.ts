/** A counting semaphore with callbacks instead of promises. Waiters get their permits in order of arrival. */
export class Semaphore {
  private permitsInUse = 0;
  /** The callback of each waiter, by the object that identifies it. */
  private readonly waiters = new Map<object, () => void>();
  private isDispatching = false;

  constructor(private readonly permits: number) {}

  /** Calls `onAcquired` as soon as a permit is free, which may be at once. After that, call `release` exactly once. */
  acquire(waiter: object, onAcquired: () => void): void {
    this.waiters.set(waiter, onAcquired);
    this.dispatch();
  }

  /**
   * Takes a permit and returns true if one is free and nobody waits for it. After that, call `release` exactly once.
   */
  tryAcquire(): boolean {
    if (this.permitsInUse >= this.permits || this.waiters.size > 0) return false;
    this.permitsInUse += 1;
    return true;
  }

  isWaiting(waiter: object): boolean {
    return this.waiters.size > 0 && this.waiters.has(waiter);
  }

  /** Removes a waiter. Returns false if it was not waiting, for example because it already has its permit. */
  cancel(waiter: object): boolean {
    return this.waiters.delete(waiter);
  }

  release(): void {
    this.permitsInUse -= 1;
    this.dispatch();
  }

  /**
   * Hands out free permits. A recursive call returns at once. Otherwise, callbacks that call `release` synchronously
   * would cause one level of recursion for each waiter.
   */
  private dispatch(): void {
    if (this.isDispatching || this.waiters.size === 0) return;
    this.isDispatching = true;
    try {
      for (const [waiter, onAcquired] of this.waiters) {
        if (this.permitsInUse >= this.permits) break;
        this.waiters.delete(waiter);
        this.permitsInUse += 1;
        onAcquired();
      }
    } finally {
      this.isDispatching = false;
    }
  }
}
