import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../lib/core/index.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { NO_RETAINED_STATE, trackPromise, getRetainedState, TestCluster } from '../../support/backends/test-cluster.js';

describe('run', () => {
  it('rejects with LockLostError if the lock was lost while its renewals failed', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 1_000 });
    network.fault = (call) => (call === 'renew' ? 'not sent' : 'none');
    const late = trackPromise(locks.run('a', () => world.after(2_000)));
    const gone = trackPromise(locks.run('b', () => world.after(500)));
    await world.clock.advance(100);
    await world.dropQueue('b');
    await world.clock.advance(2_000);
    expect(late.error).toMatchObject({ reason: 'lease-expired' });
    expect(gone.error).toMatchObject({ reason: 'not-found' });
  });

  it('rejects with the error of the body, although the lock was lost', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: 1_000 });
    const own = new Error('mine');
    const failing = trackPromise(
      locks.run('a', async () => {
        await world.dropQueue('a');
        await world.after(500);
        throw own;
      }),
    );
    await world.clock.advance(600);
    expect(failing.error).toBe(own);
  });

  it('rejects with LockLostError when only the release shows the loss', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process();
    await expect(locks.run('a', () => world.dropQueue('a'))).rejects.toMatchObject({ reason: 'not-found' });
    expect(events.filter(({ type }) => type === 'lost')).toHaveLength(1);
  });

  it('keeps the key for minHoldMs after the grant, even if the body ends sooner', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process({ leaseMs: 1_000 }), world.process()];
    expect(await one.locks.run('a', { minHoldMs: 5_000 }, () => 'done')).toBe('done');
    const next = trackPromise(two.locks.acquire('a', { waitMs: Infinity }));
    const local = trackPromise(one.locks.tryAcquire('a'));
    await world.clock.advance(4_999);
    expect(next.state).toBe('pending');
    expect(local.value).toBeNull();
    await world.clock.advance(1);
    expect(next.state).toBe('fulfilled');
  });

  it('extends the lease to minHoldMs, so that the key stays locked even if the process dies', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: 1_000 });
    await locks.run('a', { minHoldMs: 5_000 }, () => undefined);
    expect((await locks.inspect('a')).holders[0]!.leaseLeftMs).toBeGreaterThanOrEqual(5_000);
  });
});

describe.each([
  { name: 'one key', keys: ['a'] },
  { name: 'several keys', keys: ['a', 'b', 'c'] },
])('run with $name', ({ keys }) => {
  const backendTimeoutMs = 700;

  it('returns when the backend has confirmed the release', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    // Only the response to the last withdrawal is late.
    const isLast = (): boolean => network.count('withdraw') === keys.length;
    network.fault = (call) => (call === 'withdraw' && isLast() ? world.after(500) : 'none');
    const call = trackPromise(locks.run(keys, { backendTimeoutMs }, () => 'value'));
    await world.clock.advance(499);
    expect(call.state).toBe('pending');
    await world.clock.advance(1);
    expect(call.value).toBe('value');
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('returns the result or the error of the body after backendTimeoutMs if the backend is silent', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = (call) => (call === 'withdraw' ? 'hangs' : 'none');
    const error = new Error('thrown by the body');
    const otherKeys = keys.map((key) => `other ${key}`);
    const returning = trackPromise(locks.run(keys, { backendTimeoutMs }, () => 'value'));
    const throwing = trackPromise(locks.run(otherKeys, { backendTimeoutMs }, () => Promise.reject(error)));
    await world.clock.advance(backendTimeoutMs - 1);
    expect([returning.state, throwing.state]).toEqual(['pending', 'pending']);
    await world.clock.advance(1);
    expect(returning.value).toBe('value');
    expect(throwing.error).toBe(error);
  });

  it('returns after backendTimeoutMs while a renewal hangs', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 30_000 });
    network.fault = (call) => (call === 'attempt' ? 'none' : 'hangs');
    const call = trackPromise(locks.run(keys, { backendTimeoutMs }, () => world.after(10_500).then(() => 'value')));
    await world.clock.advance(10_500);
    expect(network.count('renew')).toBeGreaterThanOrEqual(keys.length);
    await world.clock.advance(backendTimeoutMs - 1);
    expect(call.state).toBe('pending');
    await world.clock.advance(1);
    expect(call.value).toBe('value');
  });

  it('continues the release in the background after backendTimeoutMs, and close waits for it', async () => {
    const world = new TestCluster();
    const { locks, network, events } = world.process();
    network.fault = (call) => (call === 'withdraw' ? world.after(backendTimeoutMs + 200) : 'none');
    const call = trackPromise(locks.run(keys, { backendTimeoutMs }, () => 'value'));
    await world.clock.advance(backendTimeoutMs);
    expect(call.value).toBe('value');
    const closing = trackPromise(locks.close());
    await world.clock.advance(199);
    expect(closing.state).toBe('pending');
    await world.clock.advance(1);
    expect(closing.state).toBe('fulfilled');
    expect(events.filter(({ type }) => type === 'released')).toHaveLength(keys.length);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('frees its keys before the lease ends if the backend is unreachable for longer than backendTimeoutMs', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 60_000 });
    const getQueueLengths = (): Promise<number[]> => Promise.all(keys.map((key) => world.queueLength(key)));
    network.fault = (call) => (call === 'withdraw' ? 'not sent' : 'none');
    const call = trackPromise(locks.run(keys, { backendTimeoutMs }, () => 'value'));
    await world.clock.advance(backendTimeoutMs);
    expect([call.value, await getQueueLengths()]).toEqual(['value', keys.map(() => 1)]);
    network.fault = () => 'none';
    await world.clock.advance(10_000);
    expect(await getQueueLengths()).toEqual(keys.map(() => 0));
  });
});

describe('run with a body that returns a lazy thenable, as a query builder does', () => {
  it('executes the thenable under the lock', async () => {
    const locks = new LockManager({ backend: new MemoryBackend() });
    const value = (resolve: (key?: string) => void): void => resolve(LockManager.current()?.key);
    // oxlint-disable-next-line unicorn/no-thenable -- a query builder is one
    const query: unknown = { then: value };
    expect(await locks.run('a', () => query as PromiseLike<string | undefined>)).toBe('a');
    await locks.close();
  });
});

describe('a backend that two lock managers share', () => {
  it('is closed when the last of them closes', async () => {
    let closed = 0;
    const backend = Object.assign(new MemoryBackend(), { close: async () => void (closed += 1) });
    const [one, two] = [new LockManager({ backend }), new LockManager({ backend })];
    await one.close();
    expect(closed).toBe(0);
    await two.close();
    expect(closed).toBe(1);
  });

  it('is reopened only for the first lock manager after it was closed', async () => {
    const calls: string[] = [];
    const backend = Object.assign(new MemoryBackend(), {
      close: async () => void calls.push('close'),
      reopen: () => void calls.push('reopen'),
    });
    await new LockManager({ backend }).close();
    const managers = [new LockManager({ backend }), new LockManager({ backend })];
    await Promise.all(managers.map((locks) => locks.close()));
    expect(calls).toEqual(['close', 'reopen', 'close']);
  });
});

describe('one signal for many callers', () => {
  const warnings: Error[] = [];
  const warned = (warning: Error): void => void warnings.push(warning);
  beforeEach(() => void process.on('warning', warned));
  afterEach(() => void process.off('warning', warned));

  it('causes no warning about a memory leak, whether it aborts their waits or reports a loss', async () => {
    const locks = new LockManager({ backend: new MemoryBackend() });
    const { signal } = new AbortController();
    await Promise.all(Array.from({ length: 20 }, () => locks.run('a', { signal }, () => sleep(1))));
    await locks.run('a', (lock) =>
      Promise.all(Array.from({ length: 20 }, () => sleep(1, undefined, { signal: lock.signal }))),
    );
    await sleep(10);
    expect(warnings).toEqual([]);
    await locks.close();
  });
});
