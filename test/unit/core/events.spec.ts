import { AsyncLocalStorage } from 'node:async_hooks';
import { channel, subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel';
import { describe, expect, it, jest } from '@jest/globals';
import { LockBackendError, type LockEvent, LockManager } from '../../../lib/core/index.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { NO_RETAINED_STATE, trackPromise, getRetainedState, TestCluster } from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

describe('an event', () => {
  it('names the service, the key, the claim, the operation, the duration and the fencing token', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process({ name: 'orders' });
    const lock = await locks.acquire('a', { operation: 'Orders.ship' });
    const second = locks.acquire('a', { operation: 'Orders.cancel' });
    await world.clock.advance(40);
    await lock.release();
    const successor = await second;
    await flushPromises();
    const [{ claim } = { claim: '' }] = (await locks.inspect('a')).holders;
    const common = { service: 'orders', backend: 'memory', key: 'a' };
    const shipped = { ...common, operation: 'Orders.ship' };
    const cancelled = { ...common, operation: 'Orders.cancel' };
    expect(events).toEqual([
      { ...shipped, type: 'acquired', claim, fencingToken: lock.fencingToken, waitedMs: 0 },
      { ...cancelled, type: 'queued', ahead: 1 },
      { ...shipped, type: 'released', claim, fencingToken: lock.fencingToken, heldMs: 40 },
      { ...cancelled, type: 'handed-off', claim, fencingToken: successor.fencingToken, waitedMs: 40 },
    ]);
    await successor.release();
  });

  it('names the key, the claim and the operation of a renewal, a failed renewal and a failed release', async () => {
    const world = new TestCluster();
    const { locks, network, events } = world.process({ name: 'orders', leaseMs: 3_000 });
    const lock = await locks.acquire('a', { operation: 'Orders.ship' });
    const [{ claim } = { claim: '' }] = (await locks.inspect('a')).holders;
    await world.clock.advance(1_000);
    network.fault = () => 'not sent';
    await world.clock.advance(1_000);
    await lock.release();
    await flushPromises();
    const common = { service: 'orders', backend: 'memory', key: 'a', claim, operation: 'Orders.ship' };
    const error = new Error('connection refused');
    expect(events.filter(({ type }) => type !== 'acquired' && type !== 'released')).toEqual([
      { ...common, type: 'renewed' },
      { ...common, type: 'renewal-failed', error },
      { ...common, type: 'release-failed', error },
    ]);
  });

  it('names a lost lock, and how long it was held', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process({ leaseMs: 300 });
    const { fencingToken } = await locks.acquire('a', { operation: 'Orders.ship' });
    await world.clock.advance(30);
    await world.dropQueue('a');
    await world.clock.advance(100);
    await flushPromises();
    expect(events.filter(({ type }) => type === 'lost')).toMatchObject([
      { operation: 'Orders.ship', fencingToken, heldMs: 100, reason: 'not-found' },
    ]);
  });

  it('reports the loss of a key during minHoldMs, although the body has ended', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process({ leaseMs: 1_000 });
    await locks.run('a', { minHoldMs: 5_000 }, () => undefined);
    await world.dropQueue('a');
    await world.clock.advance(5_000);
    expect(events.filter(({ type }) => type === 'lost')).toMatchObject([{ key: 'a', reason: 'not-found' }]);
  });

  it('reports that a caller was aborted, even if its signal is that of a lost lock', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('b');
    const { signal } = await two.locks.acquire('a', { maxHoldMs: 100 });
    const waiting = trackPromise(two.locks.acquire('b', { signal }));
    await world.clock.advance(200);
    expect(waiting.state).toBe('rejected');
    expect(two.events.filter(({ key }) => key === 'b').map(({ type }) => type)).toEqual(['queued', 'aborted']);
  });
});

describe('the channel nestjs-locked of node:diagnostics_channel', () => {
  it('carries the events of all managers while it has subscribers, outside the async contexts of the callers', async () => {
    const context = new AsyncLocalStorage<string>();
    const seen: [LockEvent['service'], LockEvent['type'], string | undefined][] = [];
    const listener = (message: unknown): void => {
      const { service, type } = message as LockEvent;
      seen.push([service, type, context.getStore()]);
    };
    const managers = ['one', 'two'].map((name) => new LockManager({ backend: new MemoryBackend(), name }));
    subscribe('nestjs-locked', listener);
    for (const locks of managers) await context.run('a request', () => locks.run('a', () => undefined));
    await flushPromises();
    unsubscribe('nestjs-locked', listener);
    await managers[0]!.run('a', () => undefined);
    await flushPromises();
    expect(seen).toEqual([
      ['one', 'acquired', undefined],
      ['one', 'released', undefined],
      ['two', 'acquired', undefined],
      ['two', 'released', undefined],
    ]);
    expect(channel('nestjs-locked').hasSubscribers).toBe(false);
    await Promise.all(managers.map((locks) => locks.close()));
  });
});

const LEASE = 1_000;

describe('a listener of events', () => {
  it('may release the lock whose loss is reported', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a', { maxHoldMs: 500 });
    locks.subscribe(({ type }) => void (type === 'lost' && lock.release()));
    await world.clock.advance(500);
    expect(lock.signal.reason).toMatchObject({ reason: 'max-hold' });
    expect(await world.queueLength('a')).toBe(0);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('rejects a caller whose signal it aborts on the grant, and the key is free', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: LEASE });
    const abort = new AbortController();
    locks.subscribe(({ type }) => type === 'acquired' && abort.abort('no'));
    const got = trackPromise(locks.acquire('a', { signal: abort.signal }));
    await flushPromises();
    expect(got.error).toBe('no');
    expect(await world.queueLength('a')).toBe(0);
  });

  it('may abort the signal of a caller that begins to wait, and each of the two is reported once', async () => {
    const world = new TestCluster();
    const [one, { locks, events }] = [world.process(), world.process()];
    await one.locks.acquire('a');
    const abort = new AbortController();
    locks.subscribe(({ type }) => type === 'queued' && abort.abort('no'));
    const got = trackPromise(locks.acquire('a', { waitMs: 1_000, signal: abort.signal }));
    await world.clock.advance(100);
    expect(got.error).toBe('no');
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    await world.clock.advance(2_000);
    expect(events.map(({ type }) => type)).toEqual(['queued', 'aborted']);
  });

  it('does not cause a second rejection when it aborts the signal of a rejected waiter', async () => {
    const world = new TestCluster();
    const [one, { locks, events }] = [world.process(), world.process()];
    await one.locks.acquire('a');
    const abort = new AbortController();
    locks.subscribe(({ type }) => type === 'acquire-failed' && abort.abort('no'));
    const waiting = [trackPromise(locks.acquire('a')), trackPromise(locks.acquire('a', { signal: abort.signal }))];
    await flushPromises();
    void locks.close();
    await world.clock.advance(10);
    for (const { error } of waiting) expect(error).toBeInstanceOf(LockBackendError);
    expect(events.map(({ type }) => type)).toEqual(['queued', 'queued', 'acquire-failed', 'acquire-failed']);
  });
});

describe('a listener that fails', () => {
  const throwsNoText = (): void => {
    throw Object.create(null);
  };
  const rejects = async (): Promise<void> => {
    throw new Error('a bad listener');
  };
  it.each([
    { how: 'throws a value that has no text form', listener: throwsNoText, because: 'object' },
    // oxlint-disable-next-line typescript/no-misused-promises -- This mistake is the subject of the test.
    { how: 'is async and rejects', listener: rejects, because: 'a bad listener' },
  ])('causes a warning and does not affect the lock when it $how', async ({ listener, because }) => {
    const warn = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    try {
      const { locks } = new TestCluster().process();
      locks.subscribe(listener);
      expect((await locks.acquire('a')).held).toBe(true);
      await flushPromises();
      expect(warn.mock.calls).toEqual([
        [`a listener of lock events threw on 'acquired': ${because}`, 'LockListenerWarning'],
      ]);
    } finally {
      warn.mockRestore();
    }
  });
});

/**
 * `LockMetrics` counts `lock.waiting` up at `start` and down at `asyncEnd`; `LockSpans` ends its span at `asyncEnd`.
 */
it.each<[string, (locks: LockManager) => Promise<unknown>]>([
  ['a signal that has aborted', (locks) => locks.acquire('a', { signal: AbortSignal.abort(), waitMs: 1_000 })],
  ['a nested call for the same key', (locks) => locks.run('a', () => locks.run('a', () => undefined))],
  ['a closed manager', (locks) => locks.close().then(() => locks.acquire('a'))],
])('each start of an acquisition has its end, after %s', async (_name, call) => {
  const { locks } = new TestCluster().process();
  const open = new Set<unknown>();
  const start = (trace: unknown): void => void open.add(trace);
  const asyncEnd = (trace: unknown): void => void open.delete(trace);
  const acquire = tracingChannel('nestjs-locked:acquire');
  acquire.start.subscribe(start);
  acquire.asyncEnd.subscribe(asyncEnd);
  try {
    await expect(call(locks)).rejects.toThrow();
    expect(open.size).toBe(0);
  } finally {
    acquire.start.unsubscribe(start);
    acquire.asyncEnd.unsubscribe(asyncEnd);
  }
});
