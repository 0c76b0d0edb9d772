import { clearTimeout, setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Calls `check` every 20 ms until it returns neither undefined nor false, and returns that value. Calls it again if it
 * throws, too. Throws after `timeoutMs`. `what` is the condition for that error.
 */
export async function until<T>(
  what: string,
  check: () => T | Promise<T>,
  timeoutMs = 100_000,
): Promise<Exclude<T, false | undefined>> {
  const deadline = performance.now() + timeoutMs;
  let cause: unknown;
  for (;;) {
    const left = deadline - performance.now();
    if (left <= 0) throw new Error(`not true after ${timeoutMs} ms: ${what}`, { cause });
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<undefined>((resolve) => (timer = setTimeout(() => resolve(undefined), left).unref()));
    try {
      const seen = await Promise.race([check(), timeout]);
      if (seen !== undefined && seen !== false) return seen as Exclude<T, false | undefined>;
    } catch (error) {
      if (error instanceof NonRetryableError) throw error;
      cause = error;
    } finally {
      clearTimeout(timer);
    }
    await sleep(20);
  }
}

/** An error that ends `until` at once, because more calls would not help. */
export class NonRetryableError extends Error {}
