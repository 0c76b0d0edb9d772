import { randomUUID } from 'node:crypto';
import { setImmediate } from 'node:timers';

/**
 * The clocks and timers of the machine. The core uses them only through this interface, so that a simulation can
 * replace them.
 */
export interface Clock {
  /** Returns the monotonic time in milliseconds. On Linux, this clock stops while the machine is suspended. */
  now(): number;
  /**
   * Returns the wall-clock time in milliseconds since 1970. This clock may jump, and it keeps running while the machine
   * is suspended.
   */
  wall(): number;
  /**
   * Calls `callback` once, after `delayMs` or a little later. If the delay is longer than 2^31 - 1 ms, the timer may
   * fire early.
   */
  setTimeout(callback: () => void, delayMs: number): TimerHandle;
  /**
   * Calls `callback` once, after the other I/O callbacks of the current turn of the event loop. A backend then sends
   * the requests that it has collected. The process stays alive until then.
   */
  setImmediate(callback: () => void): void;
  /** Returns whether a test is faking the global timers. */
  isFaked?(): boolean;
}

/** A timer that was started with `Clock.setTimeout`. */
export interface TimerHandle {
  /** Cancels the timer. Does nothing if it has already fired. */
  cancel(): void;
  /** Lets the timer keep the process alive, which is the default. */
  ref(): void;
  /** Lets the process exit even though the timer is pending. */
  unref(): void;
  /** Returns whether this timer belongs to fake timers that their test has removed, so that it never fires. */
  isOrphaned?(): boolean;
}

/**
 * The longest delay that `setTimeout` supports. With a longer delay, Node fires the timer after 1 ms.
 *
 * @internal
 */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The globals as they were when this module was loaded. A test may replace them with fakes later. */
const originalGlobals = { Date, performance, setTimeout };

/** @internal */
export const systemClock: Clock = {
  now: () => performance.now(),
  // Use a fake `Date` only if `performance` has been replaced too. If a test fakes only `Date` or `Date.now`, the two
  // clocks would disagree as they do after a suspend, and no lock would count as held.
  wall: () => new (performance === originalGlobals.performance ? originalGlobals.Date : Date)().getTime(),
  setTimeout(callback, delayMs) {
    // A test may replace both functions while the timer is pending.
    const set = setTimeout;
    const clear = clearTimeout;
    const timeout = set(callback, Math.min(Math.max(0, delayMs), MAX_TIMEOUT_MS));
    return {
      cancel: () => clear(timeout),
      ref: () => void timeout.ref(),
      unref: () => void timeout.unref(),
      isOrphaned: () => set !== setTimeout && set !== originalGlobals.setTimeout,
    };
  },
  // The function of `node:timers` stays real when a test of the application fakes the global timers.
  setImmediate: (callback) => void setImmediate(callback),
  isFaked: () => setTimeout !== originalGlobals.setTimeout,
};

/**
 * One instant, read on both the monotonic clock and the wall clock. While the machine is suspended, the monotonic clock
 * stops and the wall clock keeps running. `getRemainingLeaseMs` detects a suspend by comparing how much time has passed
 * on each clock.
 *
 * @internal
 */
export interface Instant {
  readonly monotonic: number;
  readonly wall: number;
}

/**
 * An instant before all others. It is the initial value for something that has not happened yet.
 *
 * @internal
 */
export const NEVER: Instant = { monotonic: -Infinity, wall: -Infinity };

/** @internal */
export function readClocks(clock: Clock): Instant {
  return { monotonic: clock.now(), wall: clock.wall() };
}

/**
 * Converts milliseconds since 1970 to a Date. The core may not use `Date` itself, which could read the system's clock.
 *
 * @internal
 */
export function toDate(time: number): Date {
  return new Date(time);
}

/** A source of random values. The core uses it for all randomness, so that a simulation can reproduce a run. */
export interface Random {
  /** Returns a unique ID that no other process can guess. */
  id(): string;
  /** Returns a number that is at least 0 and less than 1. It is used for jitter. */
  fraction(): number;
}

/** Replacements for the system's clock and random numbers. */
export interface ClockDependencies {
  readonly clock?: Clock;
  readonly random?: Random;
}

/** @internal */
export const systemRandom: Random = {
  id: () => randomUUID(),
  fraction: () => Math.random(),
};
