import { expect, it } from '@jest/globals';
import { retry, type RetryOptions } from '../../../lib/utils/retry.js';
import { trackPromise } from '../../support/backends/test-cluster.js';
import { flushPromises, VirtualClock } from '../../support/time/virtual-clock.js';

/** Retries work that succeeds at its fourth attempt, and records when each attempt starts. */
function start(options?: RetryOptions) {
  const clock = new VirtualClock();
  const startedAt = clock.now();
  const attempts: number[] = [];
  const work = async (attempt: number): Promise<string> => {
    attempts.push(clock.now() - startedAt);
    if (attempt < 4) throw new Error(`attempt ${attempt}`);
    return 'done';
  };
  const random = { id: () => 'id', fraction: () => 0 };
  return { clock, attempts, result: trackPromise(retry({ clock, random }, work, options)) };
}

it('doubles the delay after each failure, and returns the result', async () => {
  const { clock, attempts, result } = start();
  await clock.advance(1_000);
  expect([attempts, result.value]).toEqual([[0, 25, 75, 175], 'done']);
});

it('rejects without a delay when shouldRetry returns false', async () => {
  const { clock, attempts, result } = start({ shouldRetry: (_, failures) => failures < 2, getDelayMs: () => 10 });
  await clock.advance(10);
  expect([attempts, result.error]).toEqual([[0, 10], new Error('attempt 2')]);
});

it('ends the delay when the signal aborts, and rejects with its reason', async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const { attempts, result } = start({ signal });
  await flushPromises();
  expect(result.state).toBe('pending');
  controller.abort('stop');
  await flushPromises();
  expect([attempts, result.error]).toEqual([[0], 'stop']);
});
