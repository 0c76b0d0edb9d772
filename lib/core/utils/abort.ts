import { setMaxListeners } from 'node:events';

/**
 * Calls `listener` with the reason when the signal aborts, at once if it has. Returns how to stop listening.
 *
 * Replaces AbortSignal.any, which leaks memory on Node 20 for every signal that is made from one that lives long.
 */
export function whenAborted(signal: AbortSignal, listener: (reason: unknown) => void): () => void {
  if (signal.aborted) {
    listener(signal.reason);
    return () => undefined;
  }
  const aborted = (): void => listener(signal.reason);
  allowManyListeners(signal);
  signal.addEventListener('abort', aborted, { once: true });
  return () => signal.removeEventListener('abort', aborted);
}

/** One signal, such as that of a shutdown, may end any number of waits. Otherwise Node would warn of a leak. */
export function allowManyListeners(signal: AbortSignal): void {
  try {
    setMaxListeners(0, signal);
  } catch {
    // The signal comes from a polyfill, and has no such limit.
  }
}
