import { describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/core/index.js';
import { RowLockTimeoutError } from '../../../../lib/backends/cas/row-lock-timeout.error.js';
import { type BackendClaim, CasBackend } from '../../../../lib/entries/backend.js';
import { trackPromise } from '../../../support/backends/test-cluster.js';
import { createRepeatableRandom } from '../../../support/time/repeatable-random.js';
import { flushPromises, VirtualClock } from '../../../support/time/virtual-clock.js';
import { createAgelessStore } from './gated-store.js';
import { GatedWorld, gateThatOpens, LEASE } from './gated-world.js';

const enqueue = { enqueue: true };

describe('a process whose machine slept while it waited', () => {
  it('acquires the lock with a whole lease or not at all, whichever heartbeat other processes saw', async () => {
    const store = createAgelessStore();
    const process = (): { clock: VirtualClock; locks: LockManager } => {
      const clock = new VirtualClock();
      const backend = new CasBackend({ store }, { clock, random: createRepeatableRandom() });
      return {
        clock,
        locks: new LockManager(
          { backend, leaseMs: 10_000, waitMs: 100_000 },
          { clock, random: createRepeatableRandom() },
        ),
      };
    };
    const [sleeper, observer, holder] = [process(), process(), process()];
    const pass = async (ms: number, ...processes: readonly { clock: VirtualClock }[]): Promise<void> => {
      for (let passed = 0; passed < ms; passed += 50) for (const { clock } of processes) await clock.advance(50);
    };
    const first = await holder.locks.acquire('k');
    const waiting = trackPromise(sleeper.locks.acquire('k'));
    await pass(200, sleeper, observer, holder);
    expect(await observer.locks.tryAcquire('k')).toBeNull();

    sleeper.clock.suspend(30_000);
    const released = first.release();
    await holder.clock.advance(1);
    await released;
    await pass(30_000, observer, holder);
    await flushPromises();
    await sleeper.clock.advance(5);

    const tried = trackPromise(observer.locks.tryAcquire('k'));
    await observer.clock.advance(5);
    const both = [waiting.value, tried.value].filter((lock) => lock?.held);
    expect(both).toHaveLength(1);
  });
});

describe('two claims', () => {
  it('do not both hold the key if a late reply shows one as expired that was renewed meanwhile', async () => {
    const world = new GatedWorld();
    const [one, two] = [world.process(), world.process()];
    const holder = one.claim('holder');
    const waiter = two.claim('waiter');
    await holder.attempt(enqueue);
    await waiter.attempt(enqueue);
    await world.clock.advance(LEASE * 0.5);
    await waiter.attempt(enqueue);

    await world.clock.advance(LEASE * 0.48);
    const reply = gateThatOpens();
    two.gate.next('read', { respondAfter: reply.opens });
    // After this heartbeat, the next attempt of the waiter only reads.
    await waiter.renew(LEASE);
    const attempting = waiter.attempt(enqueue);
    await flushPromises();
    expect(await holder.renew(LEASE)).toBe('renewed');
    await world.clock.advance(LEASE * 0.04);
    reply.open();
    expect((await attempting).held).toBe(false);
  });

  it('of one process do not wait for each other if a call of one hangs', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const [holder, waiter] = [claim('holder'), claim('waiter')];
    await holder.attempt(enqueue);
    gate.next('write', { executeAfter: new Promise(() => undefined) });
    void waiter.attempt(enqueue);
    await flushPromises();
    const renewed = holder.renew(LEASE);
    await world.clock.advance(LEASE / 10);
    expect(await renewed).toBe('renewed');
    expect(await holder.withdraw()).toBe(true);
    expect(await world.queue()).toEqual([]);
  });
});

describe('a lease', () => {
  it('continues from the last heartbeat when the claim is granted, or restarts if a third of it has passed', async () => {
    const world = new GatedWorld();
    const [one, two] = [world.process(0.05), world.process(0.05)];
    const holder = one.claim('holder');
    const waiter = two.claim('waiter');
    await holder.attempt(enqueue);
    await waiter.attempt(enqueue);
    await world.clock.advance(250);
    await holder.withdraw();
    for (const leaseAgeMs of [250, 0, 250]) {
      const writes = two.gate.count('write');
      expect(await waiter.attempt(enqueue)).toMatchObject({ held: true, leaseMs: LEASE * 0.95, leaseAgeMs });
      expect(two.gate.count('write') - writes).toBe(leaseAgeMs === 0 ? 1 : 0);
      await world.clock.advance(250);
    }
  });

  it('ends for a waiter, however many other queues its process reads', async () => {
    const world = new GatedWorld();
    const keys = Array.from({ length: 11_000 }, (_, index) => `key ${index}`);
    await world.process().claim('dead').attempt(enqueue);
    const { value } = (await world.store.read('a'))!;
    for (const key of keys) await world.store.write({ key, next: value, expected: null, notify: true });
    const { claim, backend } = world.process();
    const waiter = claim('waiter');
    const unwatch = waiter.watch!(() => undefined);
    let { held } = await waiter.attempt(enqueue);
    for (let part = 0; part < 3 && !held; part += 1) {
      await world.clock.advance(LEASE / 2);
      for (const key of keys) await backend.inspect(key);
      ({ held } = await waiter.attempt(enqueue));
    }
    expect(held).toBe(true);
    unwatch();
  });
});

describe('a withdrawn claim', () => {
  it.each([
    ['withdrawn', (claim: BackendClaim) => claim.withdraw()],
    ['refused', async (claim: BackendClaim) => (await claim.attempt({ enqueue: false })).held],
  ])('leaves nothing behind if it was %s, and its write to an existing queue arrives later', async (_how, leave) => {
    const world = new GatedWorld();
    await world.process().claim('holder').attempt(enqueue);
    const { gate, claim, backend } = world.process();
    await backend.inspect('a');
    const late = gateThatOpens();
    gate.next('write', { executeAfter: late.opens, rejectsEarly: true });
    const given = claim('given up');
    await expect(given.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    expect(await leave(given)).toBe(false);
    late.open();
    await flushPromises();
    expect(await world.queue()).toEqual(['holder']);
  });

  it('rejects the withdrawal while the write that creates its queue may still arrive, and leaves nothing after a retry', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const late = gateThatOpens();
    gate.next('write', { executeAfter: late.opens, rejectsEarly: true });
    const given = claim('given up');
    await expect(given.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    await expect(given.withdraw()).rejects.toThrow('may still arrive');
    late.open();
    await flushPromises();
    expect(await world.queue()).toEqual(['given up']);
    expect(await given.withdraw()).toBe(true);
    expect(await world.queue()).toEqual([]);
  });

  it('no longer rejects the withdrawal when that write is too old to arrive', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    gate.next('write', { error: new Error('the outcome is not known') });
    const given = claim('given up');
    await expect(given.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    await world.clock.advance(250);
    expect(await given.withdraw()).toBe(false);
  });

  it('leaves nothing behind if several writes arrive later, the first for a queue that did not exist', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const late = gateThatOpens();
    const given = claim('given up');
    gate.next('write', { executeAfter: late.opens, rejectsEarly: true });
    await expect(given.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    const other = world.process().claim('other');
    await other.attempt(enqueue);
    gate.next('write', {});
    gate.next('write', { executeAfter: late.opens, rejectsEarly: true });
    await expect(given.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    await other.withdraw();
    await expect(given.withdraw()).rejects.toThrow('may still arrive');
    late.open();
    await flushPromises();
    await given.withdraw();
    expect(await world.queue()).toEqual([]);
  });

  it('leaves nothing behind if an attempt is still under way after a conflict', async () => {
    const world = new GatedWorld();
    await world.process().claim('holder').attempt(enqueue);
    const { gate, claim } = world.process();
    const late = gateThatOpens();
    gate.next('write', { respondAfter: late.opens });
    const given = claim('given up');
    const attempting = trackPromise(Promise.resolve(given.attempt(enqueue)));
    await flushPromises();
    const withdrawn = given.withdraw();
    late.open();
    await withdrawn;
    expect(attempting.state).toBe('rejected');
    expect(await world.queue()).toEqual(['holder']);
  });

  it('leaves nothing behind if a read from before its queue existed is answered late', async () => {
    const world = new GatedWorld();
    const { gate, claim, backend } = world.process();
    const late = gateThatOpens();
    gate.next('read', { respondAfter: late.opens });
    const inspected = backend.inspect('a');
    const holder = claim('holder');
    await holder.attempt(enqueue);
    late.open();
    expect(await inspected).toEqual([]);
    expect(await holder.renew(LEASE)).toBe('renewed');
    expect(await holder.withdraw()).toBe(true);
    expect(await world.queue()).toEqual([]);
  });
});

describe('a withdrawal whose write fails', () => {
  const lockTimeout = new RowLockTimeoutError('locks');

  it.each([
    { what: 'succeeds after three lock timeouts', errors: [lockTimeout, lockTimeout, lockTimeout], result: true },
    { what: 'rejects after four', errors: [lockTimeout, lockTimeout, lockTimeout, lockTimeout], result: lockTimeout },
    { what: 'rejects after any other error', errors: [new Error('reset')], result: new Error('reset') },
  ])('$what', async ({ errors, result }) => {
    const { gate, claim } = new GatedWorld().process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    for (const error of errors) gate.next('write', { error });
    expect(await Promise.resolve(holder.withdraw()).catch((error: unknown) => error)).toEqual(result);
  });
});

describe('a claim whose lease has expired', () => {
  it('joins again at the back of the queue, even if nobody has dropped it yet', async () => {
    const world = new GatedWorld();
    await world.join('holder', { leaseMs: 10 * LEASE });
    const late = await world.join('late');
    await world.join('next', { leaseMs: 10 * LEASE });
    await world.clock.advance(LEASE);
    await late.attempt(enqueue);
    expect(await world.queue()).toEqual(['holder', 'next', 'late']);
  });

  it('keeps the entry of its latest attempt if an earlier attempt is decided again before that is answered', async () => {
    const world = new GatedWorld();
    const { gate, backend, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    await world.clock.advance(LEASE);
    const [earlierWrite, latestResponse] = [gateThatOpens(), gateThatOpens()];
    gate.next('write', { executeAfter: earlierWrite.opens });
    gate.next('write', { respondAfter: latestResponse.opens });
    const earlier = trackPromise(Promise.resolve(holder.attempt(enqueue)));
    await flushPromises();
    const latest = holder.attempt(enqueue);
    await world.clock.advance(LEASE / 10);
    earlierWrite.open();
    await flushPromises();
    latestResponse.open();

    const { held, sequence } = await latest;
    expect([held, earlier.state]).toEqual([true, 'rejected']);
    expect(await backend.inspect('a')).toMatchObject([{ id: 'holder', sequence }]);
    expect(await holder.renew(LEASE)).toBe('renewed');
  });
});

describe('a holder that the store has lost', () => {
  it('is not renewed if a late write has added it again, because another claim held the key in between', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const holder = claim('holder');
    const late = gateThatOpens();
    gate.next('write', { executeAfter: late.opens, rejectsEarly: true });
    await expect(holder.attempt(enqueue)).rejects.toThrow('the outcome is not known');
    await holder.attempt(enqueue);
    await world.store.write({ key: 'a', next: null, expected: (await world.store.read('a'))!.version, notify: false });
    await (await world.join('between')).withdraw();
    late.open();
    await flushPromises();
    expect(await world.queue()).toEqual(['holder']);

    expect(await holder.renew(LEASE)).toBe('lost');
    expect(await world.queue()).toEqual([]);
  });
});

describe('the final attempt of a waiter', () => {
  it('is granted if the holder has left, although the cached queue still has it', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const [holder, waiter] = [await world.join('holder'), await world.join('waiter')];
    await world.join('next');
    await holder.withdraw();
    expect(await waiter.attempt({ enqueue: false })).toMatchObject({ held: true });
  });

  it('is granted then even if it shares its batch with a withdrawal, which could be an edit', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const holder = await world.join('holder');
    const { claim } = world.process();
    const [waiter, leaving] = [claim('waiter'), claim('leaving')];
    for (const each of [waiter, leaving]) await each.attempt(enqueue);
    await world.join('next');
    await holder.withdraw();
    const results = await Promise.all([waiter.attempt({ enqueue: false }), leaving.withdraw()]);
    expect(results).toMatchObject([{ held: true }, true]);
  });
});

describe('a single try', () => {
  it('does not change the queue of a busy key that its process takes for free', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('holder');
    const before = await world.store.read('a');
    expect(await world.process().claim('try').attempt({ enqueue: false })).toMatchObject({ held: false, ahead: 1 });
    expect(await world.store.read('a')).toEqual(before);
  });
});

describe('an evicted holder', () => {
  it('learns it from a renewal whose edit was applied just before the eviction', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const { store } = world;
    const edit = store.edit!.bind(store);
    let afterEdit = (): unknown => undefined;
    // MySQL reads the result of an edit with a second request.
    store.edit = async (request) => {
      await edit(request);
      await afterEdit();
      return store.read('a');
    };
    const { backend, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    await world.join('waiter');
    await backend.inspect('a');
    afterEdit = () => world.process().backend.evict('a', 'holder');
    expect(await holder.renew(LEASE)).toBe('evicted');
  });

  it('learns it from its next renewal, which is one write', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    expect(await world.process().backend.evict('a', 'holder')).toBe(true);
    expect(await holder.renew(LEASE)).toBe('evicted');
    expect(gate.calls).toEqual(['write', 'write']);
  });
});

describe('a renewal that is answered after a later one', () => {
  it('does not make the lease look older than it is', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    const late = gateThatOpens();
    gate.next('write', { respondAfter: late.opens });
    const firstRenewal = holder.renew(LEASE);
    await world.clock.advance(600);
    const secondRenewal = holder.renew(LEASE);
    await world.clock.advance(LEASE / 10);
    expect(await secondRenewal).toBe('renewed');
    late.open();
    expect(await firstRenewal).toBe('renewed');

    await world.clock.advance(600);
    expect(await holder.renew(LEASE)).toBe('renewed');
  });
});

describe('a lock on a compare-and-swap store', () => {
  it('costs two writes, and a write and a read more if it is contended', async () => {
    const world = new GatedWorld();
    const [one, two] = [world.process(), world.process()];
    const first = one.claim('first');
    await first.attempt(enqueue);
    await first.withdraw();
    expect(one.gate.calls).toEqual(['write', 'write']);

    await Promise.allSettled([first.attempt(enqueue)]);
    const holder = one.claim('holder');
    await holder.attempt(enqueue);
    const waiter = two.claim('waiter');
    await waiter.attempt(enqueue);
    await holder.withdraw();
    await waiter.attempt(enqueue);
    await waiter.withdraw();
    // The first write fails, because the process did not know the queue.
    expect(two.gate.calls).toEqual(['write', 'write', 'read', 'write']);
  });
});
