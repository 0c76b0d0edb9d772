import { describe, expect, it, jest } from '@jest/globals';
import { LockBackendError } from '../../../../lib/core/index.js';
import { trackPromise } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';
import { GatedWorld, gateThatOpens, LEASE } from './gated-world.js';

const enqueue = { enqueue: true };
const shared = { maxHolders: Infinity };

describe('the operations of one process on a key', () => {
  it('lose one attempt, the last, for each permanent error of their write, and never a renewal', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    const error = new LockBackendError('a', 'the queue is too large');
    gate.next('write', { error });
    gate.next('write', { error });
    const attempts = ['first', 'second', 'third'].map((id) => claim(id, shared).attempt(enqueue));
    expect(await Promise.allSettled([...attempts, holder.renew(LEASE)])).toMatchObject([
      { value: { held: false, ahead: 1 } },
      { reason: error },
      { reason: error },
      { value: 'renewed' },
    ]);
  });

  it('let a single try get the key that is released in the same batch', async () => {
    const { claim } = new GatedWorld().process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    const results = await Promise.all([claim('try').attempt({ enqueue: false }), holder.withdraw()]);
    expect(results).toMatchObject([{ held: true }, true]);
  });

  it('wait for a request that hangs only as long as the shortest of their leases allows', async () => {
    const world = new GatedWorld();
    const { gate, claim } = world.process();
    const holder = claim('holder');
    await holder.attempt(enqueue);
    gate.next('write', { executeAfter: new Promise(() => undefined) });
    void claim('hanging').attempt(enqueue);
    await flushPromises();
    void claim('patient', { leaseMs: 100 * LEASE }).attempt(enqueue);
    const renewal = trackPromise(Promise.resolve(holder.renew(LEASE)));
    await world.clock.advance(LEASE / 20);
    expect(renewal.value).toBe('renewed');
  });

  it('do not each check all leases of the queue again if their edit shows an expired holder', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('silent');
    const { claim } = world.process();
    const leaving = claim('leaving', { leaseMs: 10 * LEASE });
    await leaving.attempt(enqueue);
    const readers = Array.from({ length: 200 }, (_, index) => claim(`${index}`, { ...shared, leaseMs: 10 * LEASE }));
    await Promise.all(readers.map((reader) => reader.attempt(enqueue)));
    await world.clock.advance(2 * LEASE);
    const readings = jest.spyOn(world.clock, 'now');
    await Promise.all([...readers.map((reader) => reader.attempt(enqueue)), leaving.withdraw()]);
    expect(readings.mock.calls.length).toBeLessThan(readers.length ** 2 / 2);
  });

  it('join the queue of another process by an edit, however many claims of their own have ended', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('holder');
    const { gate, claim } = world.process();
    const joinTogether = async (ids: readonly string[]): Promise<void> => {
      const claims = ids.map((id) => claim(id, shared));
      const unwatchers = claims.map((each) => each.watch!(() => undefined));
      await Promise.all(claims.map((each) => each.attempt(enqueue)));
      for (const unwatch of unwatchers) unwatch();
      for (const each of claims) await each.withdraw();
    };
    await joinTogether(['earlier']);
    await joinTogether(['first', 'second', 'third']);
    expect(gate.count('write')).toBe(0);
  });

  it('give a reader a later sequence than a writer that joins at the same time', async () => {
    const { claim } = new GatedWorld().process();
    // The first claim is written alone, and the others wait for that write.
    const claims = [claim('first'), claim('writer'), claim('reader', shared)];
    const [, writer, reader] = await Promise.all(claims.map((each) => each.attempt(enqueue)));
    expect(reader!.sequence).toBeGreaterThan(writer!.sequence!);
  });
});

describe('a claim that joins by an edit', () => {
  it('gets its result without waiting for the edit of a later claim of its process', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('holder');
    const { gate, claim } = world.process();
    const response = gateThatOpens();
    gate.next('edit', { respondAfter: response.opens });
    gate.next('edit', { executeAfter: new Promise(() => undefined) });
    const first = trackPromise(Promise.resolve(claim('first').attempt(enqueue)));
    await flushPromises();
    void claim('later').attempt(enqueue);
    response.open();
    await flushPromises();
    expect(first.value).toMatchObject({ held: false, ahead: 1 });
  });

  it('is not granted a key that only its process takes for free', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('holder');
    expect(await world.process().claim('new').attempt(enqueue)).toMatchObject({ held: false, ahead: 1 });
  });

  it('is granted the key of an expired holder only when the store has dropped that holder', async () => {
    const world = new GatedWorld({ hasEdits: true });
    await world.join('silent');
    const { backend, claim } = world.process();
    await backend.inspect('a');
    await world.clock.advance(2 * LEASE);
    expect(await claim('new').attempt(enqueue)).toMatchObject({ held: true });
    expect(await world.queue()).toEqual(['new']);
  });
});
