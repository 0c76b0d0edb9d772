import { describe, expect, it } from '@jest/globals';
import { CasBackend, type ClaimRequest, type ClaimStatus } from '../../../../lib/entries/backend.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';
import { type GatedProcess, GatedWorld, gateThatOpens, LEASE } from './gated-world.js';

const enqueue = { enqueue: true };

/** Lets the claim `waiter` join the queue. Its notifications are added to `statuses`. */
async function wait({ claim }: GatedProcess, request?: Partial<ClaimRequest>) {
  const waiter = claim('waiter', request);
  const statuses: (ClaimStatus | undefined)[] = [];
  const unwatch = waiter.watch!((status) => statuses.push(status));
  const position = await waiter.attempt(enqueue);
  return { waiter, statuses, unwatch, position };
}

describe('a waiter that watches the store', () => {
  it('is granted the key by the head that names it, with the lease of its heartbeat, and then stops watching', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const holder = await world.join('holder');
    const process = world.process();
    const { waiter, statuses, position } = await wait(process);
    await world.clock.advance(100);
    await waiter.attempt(enqueue);
    await holder.withdraw();
    await flushPromises();
    const { sequence } = position;
    expect(statuses).toEqual([{ held: true, sequence, ordinal: 0, leaseMs: 0.99 * LEASE, leaseAgeMs: 100 }]);
    expect(process.gate.watchers.size).toBe(0);
  });

  it('is left alone while the head names a claim ahead of it', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const [holder] = [await world.join('holder'), await world.join('ahead')];
    const { statuses } = await wait(world.process());
    await holder.withdraw();
    await flushPromises();
    expect(statuses).toStrictEqual([]);
  });

  it('is asked for an attempt if it has a limit, although the head names another holder', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const limit = { maxHolders: 2 };
    const [, second] = [await world.join('first', limit), await world.join('second', limit)];
    const { statuses } = await wait(world.process(), limit);
    await second.withdraw();
    await flushPromises();
    expect(statuses).toStrictEqual([undefined]);
  });

  it('is not granted the key by a head while the outcome of its latest attempt is unknown', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const holder = await world.join('holder');
    const process = world.process();
    const { waiter, statuses } = await wait(process);
    process.gate.next('read', { error: new Error('connection reset') });
    await expect(waiter.attempt(enqueue)).rejects.toThrow('connection reset');
    await holder.withdraw();
    await flushPromises();
    expect(statuses).toStrictEqual([undefined]);
  });

  it('attempts again at once if the holder may have left before it began to watch', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const holder = await world.join('holder');
    const process = world.process();
    const response = gateThatOpens();
    process.gate.next('edit', { respondAfter: response.opens });
    const waiting = wait(process);
    await flushPromises();
    await holder.withdraw();
    response.open();
    expect((await waiting).position).toMatchObject({ held: false, retryAfterMs: 1 });
  });

  it('attempts again just after the lease of a silent holder has ended', async () => {
    const world = new GatedWorld();
    await world.join('holder');
    const { waiter, position } = await wait(world.process(), { leaseMs: 10 * LEASE });
    expect(position).toMatchObject({ retryAfterMs: 1.01 * LEASE + 1 });
    await world.clock.advance(1.01 * LEASE + 1);
    expect(await waiter.attempt(enqueue)).toMatchObject({ held: true });
  });

  it('stops watching when an attempt is granted', async () => {
    const world = new GatedWorld();
    const holder = await world.join('holder');
    const process = world.process();
    const { waiter } = await wait(process);
    await holder.withdraw();
    expect(process.gate.watchers.size).toBe(1);
    await waiter.attempt(enqueue);
    expect(process.gate.watchers.size).toBe(0);
  });

  it('stops watching when the core has lost interest', async () => {
    const world = new GatedWorld();
    await world.join('holder');
    const process = world.process();
    (await wait(process)).unwatch();
    expect(process.gate.watchers.size).toBe(0);
  });
});

describe('a waiter behind a holder of its own process, if no notification of the store arrives', () => {
  async function hold(world: GatedWorld) {
    const process = world.process();
    process.gate.notifications = false;
    const holder = process.claim('holder');
    const unwatch = holder.watch!(() => undefined);
    await holder.attempt(enqueue);
    const release = (): unknown => {
      unwatch();
      return holder.withdraw();
    };
    return { process, holder, release };
  }

  it.each([false, true])('is granted the key by the release (edits: %s)', async (hasEdits) => {
    const { process, holder, release } = await hold(new GatedWorld({ hasEdits }));
    const { statuses, position } = await wait(process);
    await holder.renew(LEASE);
    expect(statuses).toStrictEqual([]);
    await release();
    expect(statuses).toMatchObject([{ held: true, sequence: position.sequence }]);
  });

  it('is only asked for an attempt while an expired claim is still stored ahead of it', async () => {
    const world = new GatedWorld({ hasEdits: true });
    const { process, release } = await hold(world);
    await world.join('silent', { leaseMs: LEASE / 10 });
    const { statuses } = await wait(process);
    await world.clock.advance(LEASE / 5);
    await release();
    expect([statuses, await world.queue()]).toStrictEqual([[undefined], ['silent', 'waiter']]);
  });
});

it('only the line of an exclusive claim names its watcher, because other claims need each notification', async () => {
  const { store } = new GatedWorld();
  const backend = new CasBackend({ store: Object.assign(store, { watcherId: 'watcher7' }) });
  const namesWatcher = async (key: string, maxHolders: number): Promise<boolean> => {
    await backend.claim({ key, id: key, maxHolders, leaseMs: LEASE }).attempt(enqueue);
    return Buffer.from((await store.read(key))!.value).includes('watcher7');
  };
  expect([await namesWatcher('a', 1), await namesWatcher('b', 2)]).toEqual([true, false]);
});
