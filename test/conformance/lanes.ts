/** Returns a function that runs tasks in the order of its calls, at most `count` at a time. */
export function lanes(count: number): <T>(task: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let free = count;
  return async (task) => {
    free -= 1;
    if (free < 0) await new Promise<void>((resolve) => void waiting.push(resolve));
    return task().finally(() => {
      free += 1;
      waiting.shift()?.();
    });
  };
}
