/**
 * Returns a function that runs at most `count` tasks at a time, in order. Concurrent tests use it to limit CPU load.
 */
export function limitConcurrency(count: number): <T>(work: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let free = count;
  return async (work) => {
    if (free > 0) free -= 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      if (waiting.length === 0) free += 1;
      waiting.shift()?.();
    }
  };
}
