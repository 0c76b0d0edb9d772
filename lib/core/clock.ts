import { randomUUID } from 'node:crypto';

/**
 * The clocks and timers of the machine. All code of the core uses them through this interface, so that a simulation can
 * replace them.
 */
export interface Clock {
  /** Returns the monotonic time in milliseconds. On Linux it stands still while the machine is suspended. */
  now(): number;
  /** Returns the milliseconds since 1970. They may jump, and go on while the machine is suspended. */
  wall(): number;
  /** Calls `ring` once, after `delayMs` or a little later. A delay of more than 2^31 - 1 ms may end early. */
  setTimeout(ring: () => void, delayMs: number): TimerHandle;
}

export interface TimerHandle {
  cancel(): void;
  /** Lets the timer keep the process alive, which is the default. */
  ref(): void;
  /** Lets the process exit although the timer is set. */
  unref(): void;
}

/** The longest delay of `setTimeout`. After a longer one, Node fires after 1 ms. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

const real = { Date, performance };

export const systemClock: Clock = {
  now: () => performance.now(),
  // A test that replaces `Date` or `Date.now` alone would otherwise look like a machine that was suspended, whose locks
  // are in doubt.
  wall: () => new (performance === real.performance ? real.Date : Date)().getTime(),
  setTimeout(ring, delayMs) {
    const timeout = setTimeout(ring, Math.min(Math.max(0, delayMs), MAX_TIMEOUT_MS));
    return {
      cancel: () => clearTimeout(timeout),
      ref: () => void timeout.ref(),
      unref: () => void timeout.unref(),
    };
  },
};

/**
 * One instant on both clocks. While the machine is suspended, the monotonic clock stands still and the wall clock does
 * not. So the two disagree about how long ago an instant was, and `leaseLeftMs` in `lease.ts` judges that.
 */
export interface Instant {
  readonly monotonic: number;
  readonly wall: number;
}

export const NEVER: Instant = { monotonic: -Infinity, wall: -Infinity };

export function readClocks(clock: Clock): Instant {
  return { monotonic: clock.now(), wall: clock.wall() };
}

/** Random numbers. All code of the core uses them through this interface, so that a simulation can repeat them. */
export interface Random {
  /** Returns a text that no other process can guess. */
  id(): string;
  /** Returns a number from 0 to less than 1, for jitter. */
  fraction(): number;
}

export const systemRandom: Random = {
  id: () => randomUUID(),
  fraction: () => Math.random(),
};
