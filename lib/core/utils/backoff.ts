import type { Runtime } from '../runtime.js';

const FIRST_RETRY_MS = 50;
const LONGEST_RETRY_MS = 1_000;

/**
 * Returns how long to wait before the next try, in milliseconds. It doubles with each failure in a row from 50 ms to 1
 * s, and its upper half is random, so that processes which failed together do not retry together.
 */
export function retryDelayMs({ random }: Runtime, failures: number): number {
  const longest = Math.min(LONGEST_RETRY_MS, FIRST_RETRY_MS * 2 ** (failures - 1));
  return longest * (0.5 + random.fraction() / 2);
}
