import { describe, expect, it } from '@jest/globals';
import { LockBackendError, LockNotAcquiredError } from '../../../lib/core/index.js';
import { settled } from '../../support/virtual-clock.js';
import { NOTHING, outcome, remains, World } from '../../support/world.js';

const LEASE = 1_000;

describe('the callers of one key in a process', () => {
  it.each([{ mode: { limit: 3 } }, { mode: 'exclusive' as const, maxLocalHandOffs: 0 }])(
    'leave nothing behind when maxWaiters rejects one of them ($mode)',
    async ({ mode, ...options }) => {
      const world = new World();
      const { locks } = world.process({ maxWaiters: 1, ...options });
      const first = await locks.acquire('a', { mode });
      const [second, third] = [1, 2].map(() => outcome(locks.acquire('a', { mode })));
      await settled();
      expect(third!.error).toBeInstanceOf(LockNotAcquiredError);
      await first.release();
      await settled();
      await second!.value!.release();
      await settled();
      expect([await world.queueLength('a'), remains(locks)]).toEqual([0, NOTHING]);
    },
  );

  it('do not take over a claim that has failed', async () => {
    const world = new World();
    const { locks, network } = world.process({ maxLocalHandOffs: 0, leaseMs: LEASE });
    let end = (): void => undefined;
    const running = outcome(locks.run('a', () => new Promise<void>((resolve) => (end = resolve))));
    await settled();
    const first = outcome(locks.acquire('a', { waitMs: Infinity }));
    await settled();
    network.fate = () => 'not sent';
    await world.clock.pass(2_000);
    const second = outcome(locks.acquire('a', { waitMs: Infinity }));
    await world.clock.pass(8_000);
    network.fate = () => 'answered';
    end();
    await world.clock.pass(10_000);
    expect([running.state, first.error]).toEqual(['rejected', expect.any(LockBackendError)]);
    expect(second.value?.held).toBe(true);
  });

  it('get a free key at once, even if the caller whose attempt they share is aborted', async () => {
    const world = new World();
    const { locks, network } = world.process();
    let answer = (): void => undefined;
    const slow = new Promise<void>((resolve) => (answer = resolve));
    network.fate = () => slow;
    const stop = new AbortController();
    const mode = 'shared';
    const first = outcome(locks.acquire('a', { mode, signal: stop.signal }));
    const others = [outcome(locks.tryAcquire('a', { mode })), outcome(locks.acquire('a', { mode }))];
    await settled();
    stop.abort(new Error('no'));
    answer();
    await world.clock.pass(10);
    expect(first.state).toBe('rejected');
    expect(others.map(({ value }) => value?.held)).toEqual([true, true]);
  });

  it('get the key at once after the maxHoldMs of its holder, even if no notification arrives', async () => {
    const world = new World();
    const { locks, network } = world.process();
    network.notifications = false;
    void outcome(locks.run('a', { maxHoldMs: 30 }, () => world.after(60_000)));
    await settled();
    const next = outcome(locks.run('a', () => 'ran'));
    await world.clock.pass(30);
    expect(next.value).toBe('ran');
  });

  it('join the queue of the backend when the time for hand-offs is over', async () => {
    const world = new World();
    const [one, two] = [world.process(), world.process()];
    const order: string[] = [];
    const run = ({ locks }: typeof one, name: string) =>
      locks.run('a', async () => {
        order.push(name);
        await world.after(1_000);
      });
    const all = [run(one, 'first')];
    await world.clock.pass(10);
    all.push(run(one, 'second'));
    await world.clock.pass(500);
    all.push(run(two, 'third'));
    await world.clock.pass(5_000);
    await Promise.all(all);
    expect(order).toEqual(['first', 'second', 'third']);
  });
});
