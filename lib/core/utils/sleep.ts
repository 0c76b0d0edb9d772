import type { Runtime } from '../runtime.js';
import { whenAborted } from './abort.js';

/**
 * Resolves to true after so many milliseconds, or to false when the signal aborts. The process may end meanwhile, unless
 * `keepAlive` is set.
 */
export function pause({ clock }: Runtime, forMs: number, signal?: AbortSignal, keepAlive = false): Promise<boolean> {
  return new Promise((resolve) => {
    const alarm = clock.setTimeout(() => {
      stopListening?.();
      resolve(true);
    }, forMs);
    if (!keepAlive) alarm.unref();
    const aborted = (): void => {
      alarm.cancel();
      resolve(false);
    };
    const stopListening = signal && whenAborted(signal, aborted);
  });
}
