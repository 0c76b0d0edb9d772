import { type Clock, systemClock, type TimerHandle } from './clock.js';
import { type Timer, type TimerClock, TimerHeap } from './timer-heap.js';

/** How often an ActiveTimeClock checks that the event loop is running, in milliseconds. */
const CHECK_INTERVAL_MS = 100;
/**
 * A check may be this late without the event loop counting as blocked. Every timer is a little late. If that time did
 * not count, the clock would hardly advance while timeouts are due in quick succession.
 */
const TIMER_TOLERANCE_MS = 10;

/**
 * A clock that stops while the event loop is blocked or the process is paused. It notices this by a system timer that
 * fires late, so it supports one pending timer at a time, which is all that a TimerHeap needs.
 */
class ActiveTimeClock implements TimerClock {
  /** The total time for which the event loop was blocked, in milliseconds. */
  private blockedMs = 0;
  /** The monotonic time at which the pending check is due, or Infinity if no check is pending. */
  private checkDueAt = Infinity;

  constructor(private readonly clock: Clock) {}

  now(): number {
    return Math.min(this.clock.now(), this.checkDueAt + TIMER_TOLERANCE_MS) - this.blockedMs;
  }

  isFaked(): boolean {
    return this.clock.isFaked?.() === true;
  }

  setTimeout(callback: () => void, delayMs: number): TimerHandle {
    const { clock } = this;
    let keepsProcessAlive = true;
    let systemTimer: TimerHandle;
    const dueAt = this.now() + delayMs;
    const scheduleCheck = (isExtraCheck: boolean): void => {
      const remainingMs = Math.max(isExtraCheck ? 1 : 0, dueAt - this.now());
      const intervalMs = Math.min(remainingMs, CHECK_INTERVAL_MS);
      this.checkDueAt = clock.now() + intervalMs;
      systemTimer = clock.setTimeout(() => {
        const wasBlocked = this.finishCheck() > 0;
        if (remainingMs > intervalMs) scheduleCheck(false);
        // Node.js runs timers before it reads sockets. One extra check lets it read the responses that have arrived.
        else if (wasBlocked && !isExtraCheck) scheduleCheck(true);
        else callback();
      }, intervalMs);
      if (!keepsProcessAlive) systemTimer.unref();
    };
    scheduleCheck(false);
    return {
      cancel: () => {
        systemTimer.cancel();
        this.finishCheck();
      },
      ref: () => {
        keepsProcessAlive = true;
        systemTimer.ref();
      },
      unref: () => {
        keepsProcessAlive = false;
        systemTimer.unref();
      },
      isOrphaned: () => systemTimer.isOrphaned?.() === true,
    };
  }

  /** Ends the pending check, and returns for how many milliseconds the event loop was blocked during it. */
  private finishCheck(): number {
    const blockedMs = Math.max(0, this.clock.now() - this.checkDueAt - TIMER_TOLERANCE_MS);
    this.blockedMs += blockedMs;
    this.checkDueAt = Infinity;
    return blockedMs;
  }
}

/**
 * Timeouts for the responses of a server. They measure the server, and not this process: the time in which the event
 * loop was blocked or the process was paused does not count, and a response that is already in a socket is read before
 * the timeout fires. Use this class for every timeout of a request or a connection.
 *
 * Never use it for a lease, because a lease expires on the server whether or not this process runs.
 */
export class ResponseTimeouts {
  private readonly timers: TimerHeap;

  /** @param runDetached Runs the callbacks of the timeouts. See `Runtime.runDetached`. */
  constructor(clock: Clock = systemClock, runDetached?: (callback: () => void) => void) {
    this.timers = new TimerHeap(new ActiveTimeClock(clock), runDetached);
  }

  /**
   * Calls `onTimeout` after `timeoutMs`, unless the timeout is canceled.
   *
   * @param keepsProcessAlive Whether the pending timeout prevents the process from exiting. Pass true if a caller
   * awaits the response.
   */
  start(timeoutMs: number, keepsProcessAlive: boolean, onTimeout: () => void): Timer {
    return this.timers.start(timeoutMs, keepsProcessAlive, onTimeout);
  }

  /** Cancels a timeout. Returns false if it has already fired or been canceled. */
  cancel(timeout: Timer | undefined): boolean {
    return this.timers.cancel(timeout);
  }

  /** Lets the process exit from now on, even if timeouts are pending. */
  unref(): void {
    this.timers.unref();
  }
}
