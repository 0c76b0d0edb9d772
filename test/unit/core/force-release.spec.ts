import { hostname } from 'node:os';
import { describe, expect, it } from '@jest/globals';
import { type Lock, LockConfigError } from '../../../lib/core/index.js';
import { type ClaimRequest } from '../../../lib/entries/backend.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { NO_RETAINED_STATE, trackPromise, getRetainedState, TestCluster } from '../../support/backends/test-cluster.js';

const settled = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

describe('forceRelease', () => {
  it('takes the lock from its holder at once, grants the next waiter a larger token, and both processes report it', async () => {
    const world = new TestCluster();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const lock = await one.locks.acquire('a', { operation: 'Orders.ship' });
    const next = two.locks.acquire('a');
    const [entry] = (await three.locks.inspect('a')).holders;
    expect(await three.locks.forceRelease('a', entry!)).toBe(true);
    const gained = await next;
    await settled();
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'forced' });
    expect(lock.held).toBe(false);
    expect(gained.fencingToken > lock.fencingToken).toBe(true);
    expect(one.events.at(-1)).toMatchObject({
      type: 'lost',
      reason: 'forced',
      claim: entry!.claim,
      operation: 'Orders.ship',
    });
    expect(three.events).toMatchObject([
      { type: 'forced', claim: entry!.claim, process: { operation: 'Orders.ship' } },
    ]);
    expect(await lock.release()).toBe(false);
    expect(gained.held).toBe(true);
    expect(await three.locks.forceRelease('a', entry!)).toBe(false);
    await gained.release();
    expect(await world.queueLength('a')).toBe(0);
    for (const { locks } of [one, two, three]) expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it.each(['at once', 'with a promise'])(
    'frees the key from a body that hangs, for the next caller of the same process, too (backend answers %s)',
    async (how) => {
      const world = new TestCluster();
      const { locks } = world.process(how === 'at once' ? { backend: world.memory } : {});
      let signal: AbortSignal | undefined;
      const hang = (lock: Lock): Promise<void> => {
        ({ signal } = lock);
        return new Promise(() => undefined);
      };
      void trackPromise(locks.run('a', hang));
      await settled();
      const next = trackPromise(locks.run('a', () => 'ran'));
      await world.clock.advance(100);
      const [entry] = (await locks.inspect('a')).holders;
      await locks.forceRelease('a', entry!);
      await world.clock.advance(1_000);
      expect(next.value).toBe('ran');
      expect(signal!.reason).toMatchObject({ reason: 'forced' });
    },
  );

  it('takes effect at the next renewal if no notification arrives', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process({ leaseMs: 300 }), world.process()];
    one.network.notifications = false;
    const lock = await one.locks.acquire('a');
    const [entry] = (await two.locks.inspect('a')).holders;
    await two.locks.forceRelease('a', entry!);
    expect(lock.held).toBe(true);
    await world.clock.advance(101);
    expect(lock.signal.reason).toMatchObject({ reason: 'forced' });
  });

  it('rejects the caller of a waiting claim, and the callers behind it join the queue with a new claim', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    const lock = await one.locks.acquire('a');
    const front = trackPromise(two.locks.acquire('a'));
    const behind = two.locks.acquire('a');
    await settled();
    const [entry] = (await one.locks.inspect('a')).waiters;
    expect(await one.locks.forceRelease('a', entry!)).toBe(true);
    await settled();
    expect(front).toMatchObject({ state: 'rejected', error: { code: 'LOCK_NOT_ACQUIRED', reason: 'forced' } });
    const { waiters } = await one.locks.inspect('a');
    expect(waiters).toMatchObject([{ position: 2 }]);
    expect(waiters[0]!.claim).not.toBe(entry!.claim);
    await lock.release();
    await (await behind).release();
    for (const { locks } of [one, two]) expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('never lets two callers hold the key, even if a request of the evicted claim arrives late', async () => {
    const world = new TestCluster();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const claim = two.network.claim.bind(two.network);
    let arrived = Promise.resolve();
    two.network.claim = (request) => {
      const behind = claim(request);
      return { ...behind, attempt: (options) => arrived.then(() => behind.attempt(options)) };
    };
    const lock = await one.locks.acquire('a');
    const evicted = trackPromise(two.locks.acquire('a', { waitMs: Infinity }));
    await settled();
    const [entry] = (await one.locks.inspect('a')).waiters;
    let arrive = (): void => undefined;
    arrived = new Promise((resolve) => (arrive = resolve));
    // A waiter asks again after half of its lease.
    await world.clock.advance(5_000);
    await lock.release();
    expect(await one.locks.forceRelease('a', entry!)).toBe(true);
    const next = await three.locks.acquire('a');
    arrive();
    await settled();
    expect(next.held).toBe(true);
    expect(evicted).toMatchObject({ state: 'rejected', error: { code: 'LOCK_NOT_ACQUIRED', reason: 'forced' } });
  });
  it('does not affect a lock that another caller of the same process acquires afterwards', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    let answer = (): void => undefined;
    const slow = new Promise<void>((resolve) => (answer = resolve));
    two.network.fault = () => slow;
    const evicted = trackPromise(two.locks.tryAcquire('a'));
    await settled();
    two.network.fault = () => 'none';
    const [entry] = (await one.locks.inspect('a')).holders;
    await one.locks.forceRelease('a', entry!);
    const lock = await two.locks.tryAcquire('a');
    expect(lock?.held).toBe(true);
    answer();
    await settled();
    expect(evicted.value ?? null).toBeNull();
    expect(lock?.held).toBe(true);
    await lock!.release();
    expect(await world.queueLength('a')).toBe(0);
  });

  it('takes the last 8 characters of the ID as the name, and does not accept the full ID', async () => {
    const memory = new MemoryBackend();
    const { locks } = new TestCluster().process({ backend: memory });
    const id = 'first-of-12345678';
    await memory.claim({ key: 'a', id, maxHolders: 1, leaseMs: 10_000 }).attempt({ enqueue: true });
    expect((await locks.inspect('a')).holders).toMatchObject([{ claim: '12345678' }]);
    expect(await locks.forceRelease('a', { claim: id })).toBe(false);
    expect(await locks.forceRelease('a', { claim: '12345678' })).toBe(true);
  });

  it('rejects a name that several claims have, and an invalid name', async () => {
    const memory = new MemoryBackend();
    const { locks } = new TestCluster().process({ backend: memory });
    for (const id of ['first-of-12345678', 'other-of-12345678']) {
      const request: ClaimRequest = { key: 'a', id, maxHolders: 2, leaseMs: 10_000 };
      await memory.claim(request).attempt({ enqueue: true });
    }
    await expect(locks.forceRelease('a', { claim: '12345678' })).rejects.toThrow(
      /2 claims .* have the name "12345678"/,
    );
    expect(await memory.inspect('a')).toHaveLength(2);
    for (const claim of ['', undefined as never]) {
      await expect(locks.forceRelease('a', { claim })).rejects.toBeInstanceOf(LockConfigError);
    }
    expect(await locks.forceRelease('a', { claim: 'first-of-12345678' })).toBe(false);
  });
});

describe('the process of a claim', () => {
  const getProcessInfo = async (options: object, operation?: string) => {
    const { locks } = new TestCluster().process(options);
    await locks.acquire('a', operation === undefined ? {} : { operation });
    return (await locks.inspect('a')).holders[0]!.process;
  };

  it('names the application, the host, the process and the operation', async () => {
    const description = await getProcessInfo({ application: 'shop' }, 'Orders.ship');
    // A long host name is cut.
    const host = hostname().length > 50 ? expect.stringContaining(hostname().slice(0, 50)) : hostname();
    expect(description).toEqual({ application: 'shop', host, pid: process.pid, operation: 'Orders.ship' });
  });

  it('is not stored if the option diagnostics is false', async () => {
    expect(await getProcessInfo({ diagnostics: false }, 'Orders.ship')).toBeUndefined();
  });

  it.each(['x'.repeat(10_000), '🔒'.repeat(3_000), '\n'.repeat(10_000), '\ud800"\\:'.repeat(2_000)])(
    'is cut to 200 bytes, and stays text of one line: %#',
    async (long) => {
      const world = new TestCluster();
      const { locks } = world.process({ application: long });
      await locks.acquire('a', { operation: long });
      const [{ process: description = '' } = {}] = await world.memory.inspect('a');
      expect(Buffer.byteLength(description)).toBeLessThanOrEqual(200);
      expect(description.isWellFormed() && !description.includes('\n')).toBe(true);
      const [entry] = (await locks.inspect('a')).holders;
      const { application, operation } = entry!.process!;
      expect(application!.endsWith('…') && long.startsWith(application!.slice(0, -1))).toBe(true);
      expect(operation!.length).toBeGreaterThan(10);
    },
  );

  it.each(['not json', '{}', '[1,2,"3",{}]', ''])(
    'has no fields if its stored text is in another format: %j',
    async (description) => {
      const memory = new MemoryBackend();
      const { locks } = new TestCluster().process({ backend: memory });
      await memory
        .claim({ key: 'a', id: 'b', maxHolders: 1, leaseMs: 10_000, process: description })
        .attempt({ enqueue: true });
      const [entry] = (await locks.inspect('a')).holders;
      expect([
        undefined,
        { application: undefined, host: undefined, pid: undefined, operation: undefined },
      ]).toContainEqual(entry!.process);
    },
  );
});

describe('list', () => {
  it('returns the keys that begin with a prefix', async () => {
    const { locks } = new TestCluster().process();
    for (const key of ['a:1', 'a:2', 'b']) await locks.acquire(key);
    const keys: string[] = [];
    for await (const key of locks.list({ prefix: 'a:' })) keys.push(key);
    expect(keys.toSorted()).toEqual(['a:1', 'a:2']);
  });
});
