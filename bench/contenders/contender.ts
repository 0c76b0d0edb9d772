/** Runs `body` under a lock on `key`. Waits for the lock without a limit. */
export type Run = (key: string, body: () => Promise<void>) => Promise<unknown>;

/** Connects a contender to the server at `url`, for this number of callers. */
export type Open = (url: string, callers: number) => Run | Promise<Run>;

/** Acquires a lock on `key`, and returns a function that releases it. */
export type Acquire = (key: string) => Promise<() => Promise<unknown>>;

/** Lease duration. It is the default of nestjs-locked. */
export const LEASE_MS = 10_000;

/** How long nestjs-locked waits for a server. With the default, calls would fail on a busy machine. */
export const COMMAND_TIMEOUT_MS = 30_000;

/** Time between two attempts of the contenders that poll. It is shorter than their defaults, so that they wait less. */
export const POLL_MS = 5;

/** How long a caller waits at most. It is longer than any measurement, so that no caller gives up. */
export const WAIT_TIMEOUT_MS = 120_000;

/** Returns how users of `acquire` run a function under a lock. */
export function toRun(acquire: Acquire): Run {
  return async (key, body) => {
    const release = await acquire(key);
    try {
      await body();
    } finally {
      await release();
    }
  };
}
