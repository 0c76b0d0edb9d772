import { describe, expect, it } from '@jest/globals';
import type { BackendClaim, CasStore } from '../../../../lib/entries/backend.js';
import type { VirtualClock } from '../../../support/time/virtual-clock.js';
import { ETCD, POSTGRES, World } from './world.js';

const enqueue = { enqueue: true };

describe('a waiter whose turn has come', () => {
  async function waitAndRelease(pass: (clock: VirtualClock) => unknown): Promise<readonly string[]> {
    const world = new World(POSTGRES);
    const holder = await world.finish(world.createManager().acquire('k', { leaseMs: 600_000 }));
    const waiting = world.createManager().run('k', { leaseMs: 9_000 }, () => [...world.requests]);
    await world.clock.advance(20);
    await pass(world.clock);
    world.requests.length = 0;
    const [, requestsUntilGrant] = await world.finish(Promise.all([holder.release(), waiting]));
    return requestsUntilGrant;
  }

  it('holds the key without a request if its heartbeat is younger than a third of its lease', async () => {
    expect(await waitAndRelease((clock) => clock.advance(2_500))).toEqual(['edit']);
  });

  it.each([
    ['that time has passed', (clock: VirtualClock) => clock.advance(3_000)],
    ['its machine was suspended', (clock: VirtualClock) => clock.suspend(3_000)],
    ['its wall clock was set back, which may hide a suspend', (clock: VirtualClock) => clock.suspend(-3_000)],
  ])('first writes a heartbeat if %s', async (_name, pass) => {
    expect(await waitAndRelease(pass)).toEqual(['edit', 'read', 'write']);
  });
});

describe('a notification that names a claim', () => {
  it('does not grant the key after the final attempt of the claim has left', async () => {
    const world = new World(POSTGRES);
    const [holder, store] = [world.createClaim('holder'), world.connect()];
    let notify: (head?: Uint8Array) => void = () => undefined;
    store.watch = (_key, onChange) => ((notify = onChange), () => undefined);
    const claim = world.createClaim('waiter', store);
    const statuses: unknown[] = [];
    claim.watch!((status) => statuses.push(status));
    await world.finish(holder.attempt(enqueue));
    await world.finish(claim.attempt(enqueue));
    await world.finish(world.createClaim('next').attempt(enqueue));
    let head: Uint8Array | undefined;
    store.edit = async (leave) => {
      await holder.withdraw();
      head = (await world.store.read('k'))?.value;
      return world.store.edit(leave);
    };
    expect(await world.finish(claim.attempt({ enqueue: false }))).toMatchObject({ held: false });
    notify(head);
    expect(statuses).toStrictEqual([undefined]);
  });
});

describe('an edit that arrives late', () => {
  /** Returns a store whose next edit fails at once, and takes effect when `deliver` is called. */
  function delayNextEdit(world: World, store: CasStore): { deliver(): Promise<unknown> } {
    const { edit } = store;
    const delayed = { deliver: (): Promise<unknown> => Promise.reject(new Error('no edit was sent')) };
    store.edit = (request) => {
      Object.assign(store, { edit });
      delayed.deliver = () => world.store.edit(request);
      return Promise.reject(new Error('the outcome is not known'));
    };
    return delayed;
  }
  const readQueue = async (world: World): Promise<string[]> =>
    (await world.createBackend(world.store).inspect('k')).map(({ id }) => id);

  it('is removed by a repeated withdrawal if it is a join', async () => {
    const world = new World(POSTGRES);
    await world.finish(world.createClaim('holder').attempt(enqueue));
    const store = world.connect();
    const join = delayNextEdit(world, store);
    const claim = world.createClaim('late', store);
    await expect(world.finish(claim.attempt(enqueue))).rejects.toThrow('not known');
    await expect(world.finish(claim.withdraw())).rejects.toThrow('may still arrive');
    await join.deliver();
    await world.finish(claim.withdraw());
    expect(await readQueue(world)).toEqual(['holder']);
  });

  it('has no effect if it is a join, and the claim was granted and released meanwhile', async () => {
    const world = new World(POSTGRES);
    const store = world.connect();
    const join = delayNextEdit(world, store);
    const claim = world.createClaim('late', store);
    await expect(world.finish(claim.attempt(enqueue))).rejects.toThrow('not known');
    const delivered = world.sleep(200).then(() => join.deliver());
    await world.finish(claim.attempt(enqueue));
    expect(await world.finish(claim.withdraw())).toBe(true);
    await world.finish(delivered);
    expect(await readQueue(world)).toEqual([]);
  });

  it('does not remove a claim that was granted after its final attempt had failed', async () => {
    const world = new World(POSTGRES);
    const [holder, store] = [world.createClaim('holder'), world.connect()];
    const claim = world.createClaim('waiter', store);
    await world.finish(holder.attempt(enqueue));
    await world.finish(claim.attempt(enqueue));
    // The first write of the final attempt conflicts with this renewal, so that it then leaves by an edit.
    await world.finish(holder.renew(9_000));
    const leave = delayNextEdit(world, store);
    await expect(world.finish(claim.attempt({ enqueue: false }))).rejects.toThrow('not known');
    await world.finish(holder.withdraw());
    expect(await world.finish(claim.attempt({ enqueue: false }))).toMatchObject({ held: true });
    await leave.deliver();
    expect(await readQueue(world)).toEqual(['waiter']);
  });
});

it.each([[POSTGRES], [ETCD]])(
  'a renewal fails if a failover has made the holder a waiter again, with %j',
  async (features) => {
    const world = new World(features);
    const [first, second] = ['first', 'second'].map((id) => world.createClaim(id)) as [BackendClaim, BackendClaim];
    for (const claim of [first, second]) await world.finish(claim.attempt(enqueue));
    const before = await world.store.read('k');
    await world.finish(first.withdraw());
    expect(await world.finish(second.attempt(enqueue))).toMatchObject({ held: true });
    // The third claim makes the renewal an edit.
    await world.finish(world.createClaim('third').attempt(enqueue));
    await world.finish(second.attempt(enqueue));
    const current = (await world.store.read('k'))!;
    const firstLine = `\n${Buffer.from(before!.value).toString().split('\n')[1]}`;
    await world.store.write({
      key: 'k',
      next: Buffer.concat([Buffer.from(firstLine), current.value]),
      expected: current.version,
      notify: false,
    });
    expect(await world.finish(second.renew(9_000))).toBe('lost');
  },
);
