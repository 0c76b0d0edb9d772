import { describe, expect, it, jest } from '@jest/globals';
import { ResponseTimeouts } from '../../../lib/utils/response-timeouts.js';
import { TimerHeap } from '../../../lib/utils/timer-heap.js';
import { waitWithTimeout } from '../../../lib/utils/wait-with-timeout.js';
import { trackPromise } from '../../support/backends/test-cluster.js';
import { VirtualClock } from '../../support/time/virtual-clock.js';

const NEVER = new Promise<string>(() => undefined);

describe.each<[string, (clock: VirtualClock) => VirtualClock | TimerHeap | ResponseTimeouts]>([
  ['a clock', (clock) => clock],
  ['a TimerHeap', (clock) => new TimerHeap(clock)],
  ['ResponseTimeouts', (clock) => new ResponseTimeouts(clock)],
])('waitWithTimeout with %s', (_name, createTimers) => {
  it('settles like a promise that is in time, and cancels the timeout', async () => {
    const clock = new VirtualClock();
    const timers = createTimers(clock);
    const onTimeout = jest.fn(() => 'late');
    const error = new Error('refused');
    expect(await waitWithTimeout(timers, 50, Promise.resolve('done'), onTimeout)).toBe('done');
    await expect(waitWithTimeout(timers, 50, Promise.reject(error), onTimeout)).rejects.toBe(error);
    await clock.advance(100);
    expect(onTimeout).not.toHaveBeenCalled();
  });

  it('resolves to the result of onTimeout when the time is over', async () => {
    const clock = new VirtualClock();
    const wait = trackPromise(waitWithTimeout(createTimers(clock), 50, NEVER, () => 'late'));
    await clock.advance(49);
    expect(wait.state).toBe('pending');
    await clock.advance(1);
    expect(wait.value).toBe('late');
  });

  it('rejects with the error of onTimeout, even if onTimeout makes the promise reject', async () => {
    const clock = new VirtualClock();
    const controller = new AbortController();
    const { signal } = controller;
    const work = new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));
    const wait = waitWithTimeout(createTimers(clock), 50, work, () => {
      controller.abort();
      throw new Error('too slow');
    });
    await Promise.all([expect(wait).rejects.toThrow('too slow'), clock.advance(50)]);
  });
});
