import { describe, expect, it } from '@jest/globals';
import { LockBackendError, LockNotAcquiredError } from '../../../../lib/core/index.js';
import {
  NO_RETAINED_STATE,
  trackPromise,
  getRetainedState,
  TestCluster,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;

describe('the callers of one key in a process', () => {
  it.each([{ mode: { limit: 3 } }, { mode: 'exclusive' as const, maxLocalHandOffs: 0 }])(
    'leave nothing behind when maxWaiters rejects one of them ($mode)',
    async ({ mode, ...options }) => {
      const world = new TestCluster();
      const { locks } = world.process({ maxWaiters: 1, ...options });
      const first = await locks.acquire('a', { mode });
      const [second, third] = [1, 2].map(() => trackPromise(locks.acquire('a', { mode })));
      await flushPromises();
      expect(third!.error).toBeInstanceOf(LockNotAcquiredError);
      await first.release();
      await flushPromises();
      await second!.value!.release();
      await flushPromises();
      expect([await world.queueLength('a'), getRetainedState(locks)]).toEqual([0, NO_RETAINED_STATE]);
    },
  );

  it('do not take over a claim that has failed', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ maxLocalHandOffs: 0, leaseMs: LEASE });
    let end = (): void => undefined;
    const running = trackPromise(locks.run('a', () => new Promise<void>((resolve) => (end = resolve))));
    await flushPromises();
    const first = trackPromise(locks.acquire('a', { waitMs: Infinity }));
    await flushPromises();
    network.fault = () => 'not sent';
    await world.clock.advance(2_000);
    const second = trackPromise(locks.acquire('a', { waitMs: Infinity }));
    await world.clock.advance(8_000);
    network.fault = () => 'none';
    end();
    await world.clock.advance(10_000);
    expect([running.state, first.error]).toEqual(['rejected', expect.any(LockBackendError)]);
    expect(second.value?.held).toBe(true);
  });

  it('get a free key at once, even if the caller whose attempt they share is aborted', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    let answer = (): void => undefined;
    const slow = new Promise<void>((resolve) => (answer = resolve));
    network.fault = () => slow;
    const stop = new AbortController();
    const mode = 'shared';
    const first = trackPromise(locks.acquire('a', { mode, signal: stop.signal }));
    const others = [trackPromise(locks.tryAcquire('a', { mode })), trackPromise(locks.acquire('a', { mode }))];
    await flushPromises();
    stop.abort(new Error('no'));
    answer();
    await world.clock.advance(10);
    expect(first.state).toBe('rejected');
    expect(others.map(({ value }) => value?.held)).toEqual([true, true]);
  });

  it('get the key at once after the maxHoldMs of its holder, even if no notification arrives', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.notifications = false;
    void trackPromise(locks.run('a', { maxHoldMs: 30 }, () => world.after(60_000)));
    await flushPromises();
    const next = trackPromise(locks.run('a', () => 'ran'));
    await world.clock.advance(30);
    expect(next.value).toBe('ran');
  });

  it('are refused at the end of waitMs, without a request, if a holder of their process excludes them', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    await locks.acquire('a');
    const waiter = trackPromise(locks.acquire('a', { waitMs: 10 }));
    await world.clock.advance(10);
    expect([waiter.error, network.calls]).toEqual([expect.any(LockNotAcquiredError), ['attempt']]);
  });

  it('are refused if their last attempt is granted beside a body whose claim the backend has lost', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ maxLocalHandOffs: 0 });
    network.notifications = false;
    trackPromise(locks.run('a', () => world.after(LEASE)));
    const waiter = trackPromise(locks.acquire('a', { waitMs: 100 }));
    await flushPromises();
    await world.dropQueue('a');
    await world.clock.advance(100);
    expect([waiter.error, await world.queueLength('a')]).toEqual([expect.any(LockNotAcquiredError), 0]);
  });

  it('are still known to the shutdown after the late release of a lock that was lost earlier', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: LEASE });
    const lost = await locks.acquire('a');
    world.clock.stall(2 * LEASE);
    const lock = await locks.acquire('a');
    await lost.release();
    await locks.close();
    expect(lock.signal.reason).toMatchObject({ reason: 'closed' });
  });

  it('learn how many are ahead of them, and are reported as queued once', async () => {
    const world = new TestCluster();
    const [{ locks, events }, other] = [world.process({ leaseMs: LEASE }), world.process({ maxLocalHandOffs: 0 })];
    await other.locks.acquire('a');
    trackPromise(other.locks.acquire('a', { waitMs: Infinity }));
    await flushPromises();
    const calls = [3 * LEASE, 10].map((waitMs) => trackPromise(locks.acquire('a', { waitMs })));
    await world.clock.advance(3 * LEASE);
    expect(calls.map(({ error }) => error)).toMatchObject([{ ahead: 2 }, { ahead: 1 }]);
    expect(events.filter(({ type }) => type === 'queued')).toHaveLength(2);
  });

  it('are not reported as queued if they can share the key at once', async () => {
    const { locks, events } = new TestCluster().process();
    for (let holders = 0; holders < 2; holders += 1) await locks.acquire('a', { mode: { limit: 2 } });
    await flushPromises();
    expect(events.map(({ type }) => type)).toEqual(['acquired', 'acquired']);
  });

  it('are counted by the error of a single try, and by inspect', async () => {
    const { locks } = new TestCluster().process();
    await locks.acquire('a');
    for (let waiters = 0; waiters < 2; waiters += 1) trackPromise(locks.acquire('a'));
    await expect(locks.acquire('a', { waitMs: 0 })).rejects.toMatchObject({ ahead: 3 });
    expect(await locks.inspect('a')).toMatchObject({ holders: [{ callersBehind: 2 }] });
  });

  it('join the queue of the backend when the time for hand-offs is over', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    const order: string[] = [];
    const run = ({ locks }: typeof one, name: string) =>
      locks.run('a', async () => {
        order.push(name);
        await world.after(1_000);
      });
    const all = [run(one, 'first')];
    await world.clock.advance(10);
    all.push(run(one, 'second'));
    await world.clock.advance(500);
    all.push(run(two, 'third'));
    await world.clock.advance(5_000);
    await Promise.all(all);
    expect(order).toEqual(['first', 'second', 'third']);
  });
});
