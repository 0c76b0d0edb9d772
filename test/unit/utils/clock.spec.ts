import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { type Clock } from '../../../lib/utils/clock.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { LockManager } from '../../../lib/core/index.js';
import { systemClock } from '../../../lib/utils/clock.js';
import { ResponseTimeouts } from '../../../lib/utils/response-timeouts.js';
import { TimerHeap } from '../../../lib/utils/timer-heap.js';
import { TestCluster } from '../../support/backends/test-cluster.js';
import { flushPromises, type VirtualClock } from '../../support/time/virtual-clock.js';

afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
});

function open(leaseMs: number): LockManager {
  return new LockManager({ backend: new MemoryBackend({ expires: true }), leaseMs });
}

/** This date is far from the real one, so a lock that read it would be in doubt at once. */
const FROZEN_AT = 1_000_000_000_000;
const others = ['hrtime', 'nextTick', 'performance', 'queueMicrotask', 'setImmediate', 'setInterval', 'setTimeout'];

it.each<[string, () => void]>([
  [
    'jest.useFakeTimers for Date alone',
    () =>
      jest.useFakeTimers({
        now: FROZEN_AT,
        doNotFake: [...others, 'clearImmediate', 'clearInterval', 'clearTimeout'] as never,
      }),
  ],
  ['jest.spyOn', () => jest.spyOn(Date, 'now').mockReturnValue(FROZEN_AT)],
])('a lock stays held while a test freezes the date with %s', async (_way, freeze) => {
  const locks = open(600_000);
  const lock = await locks.acquire('a');
  freeze();
  expect(() => lock.assertHeld()).not.toThrow();
  await lock.release();
  await locks.close();
});

it('a lock is renewed in the time of fake timers', async () => {
  jest.useFakeTimers();
  const locks = open(1_000);
  const lock = await locks.acquire('a');
  await jest.advanceTimersByTimeAsync(10_000);
  expect(() => lock.assertHeld()).not.toThrow();
  expect(await locks.tryAcquire('a')).toBeNull();
  await lock.release();
  await locks.close();
});

describe.each([
  ['TimerHeap', () => new TimerHeap(systemClock)],
  ['ResponseTimeouts', () => new ResponseTimeouts()],
])('a %s that several tests share', (_, create) => {
  const useFakeTimers = (): void => void jest.useFakeTimers();
  const useRealTimers = (): void => void jest.useRealTimers();

  /** Leaves the system timer set, as each quick call does. */
  function useBriefly(): TimerHeap | ResponseTimeouts {
    const timers = create();
    timers.cancel(timers.start(1, false, () => undefined));
    return timers;
  }

  it.each([
    ['other fake timers', useFakeTimers, () => (useRealTimers(), useFakeTimers())],
    ['real timers', useRealTimers, useFakeTimers],
    ['clearAllTimers()', useFakeTimers, () => jest.clearAllTimers()],
  ])('follows the fake timers of a test after %s', (__, beginFirstTest, beginSecondTest) => {
    beginFirstTest();
    const timers = useBriefly();
    beginSecondTest();
    const callback = jest.fn();
    timers.start(3_600_000, false, callback);
    jest.advanceTimersByTime(3_599_999);
    expect(callback).not.toHaveBeenCalled();
    jest.advanceTimersByTime(1);
    expect(callback).toHaveBeenCalledTimes(1);
  });

  it('follows the real timers of a test after fake ones', async () => {
    useFakeTimers();
    const timers = useBriefly();
    useRealTimers();
    await new Promise<void>((resolve) => timers.start(5, true, resolve));
  });

  it('keeps a real timer while a test fakes the timers for a moment', async () => {
    const timers = create();
    const fired = new Promise<void>((resolve) => timers.start(5, true, resolve));
    jest.useFakeTimers({ doNotFake: ['performance'] });
    timers.cancel(timers.start(3_600_000, false, () => undefined));
    useRealTimers();
    await fired;
  });
});

it('a real timer can be canceled while a test fakes the timers', async () => {
  const callback = jest.fn();
  const timer = systemClock.setTimeout(callback, 1);
  const fake = jest.spyOn(globalThis, 'clearTimeout').mockImplementation(() => undefined);
  timer.cancel();
  fake.mockRestore();
  await new Promise((resolve) => setTimeout(resolve, 5));
  expect(callback).not.toHaveBeenCalled();
});

describe('the timers of a manager', () => {
  it('do not fire early when their delay is longer than the longest timeout of Node', async () => {
    const timers = new TimerHeap(systemClock);
    let fired = false;
    const timer = timers.set(systemClock.now() + 2 ** 31 + 5_000, false, () => (fired = true));
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(fired).toBe(false);
    timers.cancel(timer);
  });
});

/** Returns a clock whose alarms fire in the async context in which they were set, as timers of Node do. */
function asNode(clock: VirtualClock): Clock {
  return {
    now: () => clock.now(),
    wall: () => clock.wall(),
    setTimeout: (ring, delayMs) => clock.setTimeout(AsyncResource.bind(ring), delayMs),
    setImmediate: (callback) => clock.setImmediate(AsyncResource.bind(callback)),
  };
}

describe('the alarm that all callers of a manager share', () => {
  it('does not carry the lock of one call chain into another', async () => {
    const world = new TestCluster();
    const locks = new LockManager({ backend: world.memory }, { clock: asNode(world.clock), random: world.random });
    let inside = 0;
    let most = 0;
    const work = async (ms: number): Promise<void> => {
      most = Math.max(most, (inside += 1));
      await world.after(ms);
      inside -= 1;
    };
    // This call chain sets the alarm while it holds `a`.
    const one = locks.run('a', async () => {
      await locks.run('x', { maxHoldMs: 30 }, () => undefined);
      await work(300);
    });
    await flushPromises();
    // The alarm reports the loss of `b`. The listener then calls for `a`, which its call chain does not hold.
    const b = await locks.acquire('b', { maxHoldMs: 60 });
    let two: Promise<void> | undefined;
    b.signal.addEventListener('abort', () => void (two = locks.run('a', { reentrant: true }, () => work(10))));
    await world.clock.advance(400);
    await one;
    await two!;
    expect(most).toBe(1);
  });

  it('does not carry the async context of one caller into the events and requests of another', async () => {
    const requests = new AsyncLocalStorage<string>();
    const world = new TestCluster();
    const { network } = world.process();
    const locks = new LockManager(
      { backend: network, leaseMs: 1_000 },
      { clock: asNode(world.clock), random: world.random },
    );
    const seen: [string, string | undefined][] = [];
    network.fault = (call) => {
      if (call === 'renew') seen.push(['request', requests.getStore()]);
      return 'none';
    };
    requests.run('of the listener', () => {
      locks.subscribe(({ type }) => void (type === 'renewed' && seen.push(['event', requests.getStore()])));
    });
    await requests.run('one', async () => (await locks.acquire('x')).release());
    await requests.run('two', async () => locks.acquire('a'));
    await world.clock.advance(500);
    expect(seen).toEqual([
      ['request', undefined],
      ['event', 'of the listener'],
    ]);
  });
});
