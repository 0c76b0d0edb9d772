import { jest } from '@jest/globals';

/** The `commandTimeoutMs` of tests. It is so long that only `jest.advanceTimersByTime` lets it expire. */
export const COMMAND_TIMEOUT_MS = 30_000;

/**
 * Replaces the global `setTimeout` and `setInterval`, so that a test decides when a timeout expires. Clocks, sockets
 * and `until` stay real. The timers stand still unless `advanceTimers` is set. No other test may run at the same time.
 */
export function useFakeTimeouts({ advanceTimers = false } = {}): void {
  jest.useFakeTimers({
    advanceTimers,
    doNotFake: ['Date', 'hrtime', 'performance', 'nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
  });
}
