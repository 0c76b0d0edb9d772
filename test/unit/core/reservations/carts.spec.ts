import assert from 'node:assert';
import { describe, expect, it } from '@jest/globals';
import { LockConfigError, type LockManager } from '../../../../lib/core/index.js';
import type { ReservationRequest, ReservationResponse } from '../../../../lib/entries/backend.js';
import {
  FaultyNetwork,
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const SEATS = ['seat:3', 'seat:1', 'seat:2'];
const ANN = { owner: 'ann', ttlMs: 60_000 };
const BEN = { owner: 'ben', ttlMs: 60_000 };
const CART = SEATS.map((key) => ({ key, owner: 'ann' }));

/** Starts a process that awaits `link.before` before each request about a reservation. */
function startProcess(world: TestCluster) {
  const link = { before: (_request: ReservationRequest): unknown => undefined };
  const updateReservation = async (request: ReservationRequest): Promise<ReservationResponse> => {
    await link.before(request);
    return world.memory.updateReservation(request);
  };
  const backend = Object.assign(new FaultyNetwork(world.memory), { updateReservation });
  return { ...world.process({ backend }), link };
}

function start() {
  const world = new TestCluster();
  return { world, one: startProcess(world), two: startProcess(world) };
}

/** Returns the owner of each seat from 1 to 3, or '-' if it is not reserved. */
async function getOwners(locks: LockManager): Promise<string> {
  const infos = await Promise.all(SEATS.toSorted().map((key) => locks.inspect(key)));
  return infos.map(({ holders }) => holders.at(-1)?.reservation?.owner ?? '-').join(' ');
}

describe('reserve with several keys', () => {
  it('returns a reservation for each in their order, repeats harmlessly, and adds a seat to a cart', async () => {
    const { one, two } = start();
    const first = await one.locks.reserve(SEATS.slice(0, 2), ANN);
    assert(first.reserved);
    expect(first).toMatchObject({ created: first.reservations, reservations: [{ key: 'seat:3' }, { key: 'seat:1' }] });
    expect(await two.locks.reserve(SEATS.slice(0, 2), ANN)).toEqual({ ...first, created: [] });
    const reservations = [...first.reservations, { key: 'seat:2' }];
    expect(await two.locks.reserve([...SEATS, ...SEATS], ANN)).toMatchObject({
      created: [{ key: 'seat:2' }],
      reservations,
    });
  });

  it('reserves nothing for a double click if another cart has one of the seats', async () => {
    const { one, two } = start();
    await one.locks.reserve('seat:3', BEN);
    const results = await Promise.all([one, two].map(({ locks }) => locks.reserve(SEATS, ANN)));
    const refusal = { reserved: false, key: 'seat:3', holder: { owner: 'ben' } };
    expect([results, await getOwners(one.locks)]).toMatchObject([[refusal, refusal], '- - ben']);
  });

  it('reserves nothing for a double click if an ordinary lock holds one of the seats', async () => {
    const { one, two } = start();
    await one.locks.acquire('seat:3');
    const results = await Promise.all([one, two].map(({ locks }) => locks.reserve(SEATS, ANN)));
    const refusal = { reserved: false, key: 'seat:3' };
    expect([results, await getOwners(one.locks)]).toMatchObject([[refusal, refusal], '- - -']);
  });

  it('removes only what it has created if a key is taken during the call', async () => {
    const { one, two } = start();
    await one.locks.reserve('seat:1', ANN);
    one.link.before = ({ key, type }) => type === 'reserve' && key === 'seat:3' && two.locks.reserve(key, BEN);
    expect(await one.locks.reserve(SEATS, ANN)).toMatchObject({ key: 'seat:3', holder: { owner: 'ben' } });
    expect(await getOwners(one.locks)).toBe('ann - ben');
  });

  it('keeps a reservation of its own that another call has confirmed or extended meanwhile', async () => {
    const { one, two } = start();
    one.link.before = async ({ key, type }) => {
      if (type !== 'reserve' || key !== 'seat:3') return;
      await two.locks.reserve('seat:3', BEN);
      await two.locks.reserve('seat:1', ANN);
      await two.locks.extendReservation({ key: 'seat:2', owner: 'ann' }, { ttlMs: 1_000 });
    };
    expect(await one.locks.reserve(SEATS, ANN)).toMatchObject({ reserved: false });
    expect(await getOwners(one.locks)).toBe('ann ann ben');
  });

  it('undoes nothing after a backend error, so that the owner can continue', async () => {
    const { one, two, world } = start();
    one.link.before = ({ key, type }) => type === 'reserve' && key === 'seat:3' && Promise.reject(new Error('reset'));
    const call = trackPromise(one.locks.reserve(SEATS, ANN));
    await world.clock.advance(6_000);
    expect([call.error, await getOwners(two.locks)]).toMatchObject([{ code: 'LOCK_BACKEND' }, 'ann ann -']);
    expect(await two.locks.reserve(SEATS, ANN)).toMatchObject({ reserved: true });
  });

  it('lets exactly one of two carts win, whatever the order of their seats and their requests', async () => {
    for (let delays = 0; delays < 512; delays += 1) {
      const { one, two, world } = start();
      let count = 0;
      one.link.before = two.link.before = () => world.after((delays >> count++) & 1 ? 7 : 2);
      const results = Promise.all([one.locks.reserve(SEATS, ANN), two.locks.reserve(SEATS.toReversed(), BEN)]);
      await world.clock.advance(100);
      expect((await results).filter(({ reserved }) => reserved)).toHaveLength(1);
      expect(await getOwners(one.locks)).toMatch(/^(\w+) \1 \1$/);
    }
  });

  it('does not undo a reservation that another call of the owner has confirmed after a lost response', async () => {
    const world = new TestCluster();
    const [{ locks, link }, other] = [startProcess(world), world.process().locks];
    link.before = async (request) => {
      if (request.type !== 'reserve') return;
      link.before = () => undefined;
      await world.memory.updateReservation(request);
      expect(await other.reserve('seat:1', ANN)).toMatchObject({ reserved: true });
      await other.reserve('seat:2', BEN);
      throw new Error('connection reset');
    };
    const cart = trackPromise(locks.reserve(['seat:1', 'seat:2'], ANN));
    await world.clock.advance(2_000);
    expect(cart.value).toMatchObject({ reserved: false, key: 'seat:2' });
    expect(await other.reserve('seat:1', BEN)).toMatchObject({ reserved: false });
  });
});

describe('a list of reservations', () => {
  it('is extended only as a whole, and is released as far as it exists', async () => {
    const { one, world } = start();
    await one.locks.reserve(SEATS, ANN);
    expect(await one.locks.extendReservation(CART, { ttlMs: 90_000 })).toMatchObject(CART);
    await one.locks.releaseReservation({ key: 'seat:3', owner: 'ann' });
    expect(await one.locks.extendReservation(CART, { ttlMs: 1 })).toBeNull();
    await world.clock.advance(70_000);
    expect(await getOwners(one.locks)).toBe('ann ann -');
    expect([await one.locks.releaseReservation(CART), await getOwners(one.locks)]).toEqual([false, '- - -']);
    await one.locks.reserve(SEATS, ANN);
    expect(await one.locks.releaseReservation([...CART, ...CART])).toBe(true);
  });

  const many = Array.from({ length: 101 }, (_, index) => ({ key: `seat:${index}`, owner: 'ann' }));

  it.each([
    ['is empty', []],
    ['has a damaged handle', [...CART, 'r1.damaged']],
    ['has a hole', Object.assign([...CART], { length: 4 })],
    ['has a key with two owners', [...CART, { key: 'seat:1', owner: 'ben' }]],
    ['is too long', many],
  ])('that %s is refused before any request', async (_name, targets) => {
    const { link, locks } = start().one;
    link.before = () => assert.fail('a request was sent');
    await expect(locks.extendReservation(targets, { ttlMs: 1 })).rejects.toThrow(LockConfigError);
    await expect(locks.releaseReservation(targets)).rejects.toThrow(LockConfigError);
    await expect(locks.runWithReservation(targets, () => 0)).rejects.toThrow(LockConfigError);
    for (const keys of [[], ['a', ''], many.map(({ key }) => key)])
      await expect(locks.reserve(keys, ANN)).rejects.toThrow(LockConfigError);
    await expect(locks.runWithReservation(CART, { additionalKeys: 'seat:1' }, () => 0)).rejects.toThrow(/both/);
  });
});

describe('runWithReservation with a cart', () => {
  const PAY = { additionalKeys: 'wallet', waitMs: 30_000 };

  it('has the tokens of the seats and the wallet in one lock, which a locked method can reenter', async () => {
    const { locks } = start().one;
    await locks.reserve(SEATS, ANN);
    const keys = await locks.runWithReservation(CART, PAY, (lock) =>
      locks.run('wallet', { reentrant: true }, () => [lock.keys, [...lock.fencingTokens.keys()]]),
    );
    expect(keys).toEqual([0, 1].map(() => ['seat:1', 'seat:2', 'seat:3', 'wallet']));
    expect([await getOwners(locks), getRetainedState(locks)]).toEqual(['ann ann ann', NO_RETAINED_STATE]);
  });

  it('allows a nested run for other reservations', async () => {
    const { locks } = start().one;
    await locks.reserve(SEATS, ANN);
    const runNested = (): Promise<number> => locks.runWithReservation(CART.slice(1), () => 1);
    expect(await locks.runWithReservation(CART.slice(0, 1), runNested)).toBe(1);
  });

  it('says that the wallet must not be locked around the call', async () => {
    const { locks } = start().one;
    const call = locks.run('wallet', () => locks.runWithReservation(CART, PAY, () => 0));
    await expect(call).rejects.toThrow(/Remove the outer lock/);
  });

  it('says that too many callers wait for the wallet, as a lock of several keys does', async () => {
    const { locks } = new TestCluster().process({ maxWaiters: 1 });
    await locks.reserve(SEATS, ANN);
    await locks.acquire('wallet');
    trackPromise(locks.acquire('wallet'));
    await expect(locks.runWithReservation(CART, PAY, () => 0)).rejects.toThrow(/maxWaiters/);
    await expect(locks.run(['order', 'wallet'], () => 0)).rejects.toThrow(/maxWaiters/);
  });

  it('waits for a backend that stalls, within its waitMs', async () => {
    const { one, world } = start();
    await one.locks.reserve(SEATS, ANN);
    one.link.before = () => world.after(2_000);
    const call = trackPromise(one.locks.runWithReservation(CART, { waitMs: Infinity }, () => 'paid'));
    await world.clock.advance(7_000);
    expect(call.value).toBe('paid');
  });

  it('holds nothing while it waits for another run, and reports no failure if it then succeeds', async () => {
    const { one, two, world } = start();
    await one.locks.reserve(SEATS, ANN);
    // The other run holds a seat, and needs the wallet and another seat later.
    const other = one.locks.runWithReservation(CART.slice(0, 1), async () => {
      await world.after(3_000);
      await one.locks.runWithReservation(CART.slice(1), { additionalKeys: 'wallet', waitMs: 500 }, () => 0);
    });
    await flushPromises();
    const call = trackPromise(two.locks.runWithReservation(CART, PAY, () => 'paid'));
    await world.clock.advance(5_000);
    await other;
    expect([call.value, two.events.filter(({ type }) => type === 'acquire-failed')]).toEqual(['paid', []]);
  });

  it.each([{ additionalKeys: 'wallet' }, {}])(
    'learns that the first click has ended the reservations, with %j',
    async (options) => {
      const { one, two, world } = start();
      await one.locks.reserve(SEATS, ANN);
      void one.locks.runWithReservation(CART, options, () =>
        world.after(2_000).then(() => one.locks.releaseReservation(CART)),
      );
      await flushPromises();
      const second = trackPromise(two.locks.runWithReservation(CART, { ...options, waitMs: 30_000 }, () => 'again'));
      await world.clock.advance(4_000);
      expect(second.error).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', reason: 'not-reserved' });
    },
  );

  it('gives up after waitMs with one failure, and at once if its signal aborts', async () => {
    const { one, two, world } = start();
    await one.locks.reserve(SEATS, ANN);
    void one.locks.runWithReservation({ key: 'seat:2', owner: 'ann' }, () => world.after(9_000));
    await flushPromises();
    const controller = new AbortController();
    const late = trackPromise(two.locks.runWithReservation(CART, { waitMs: 3_000 }, () => 0));
    const aborted = trackPromise(one.locks.runWithReservation(CART, { ...PAY, signal: controller.signal }, () => 0));
    await world.clock.advance(2_999);
    controller.abort('stop');
    await flushPromises();
    expect([late.state, aborted.error]).toEqual(['pending', 'stop']);
    await world.clock.advance(1);
    expect(late.error).toMatchObject({ key: 'seat:2', reason: 'busy', waitedMs: 3_000 });
    expect(two.events.filter(({ type }) => type === 'acquire-failed')).toHaveLength(1);
    expect(getRetainedState(two.locks)).toEqual(NO_RETAINED_STATE);
  });

  it('ends at once if its signal aborts while it releases its keys for a retry', async () => {
    const { one, world } = start();
    const two = world.process();
    await one.locks.reserve(SEATS, ANN);
    void one.locks.runWithReservation({ key: 'seat:2', owner: 'ann' }, () => world.after(9_000));
    await flushPromises();
    two.network.fault = (call) => (call === 'withdraw' ? 'hangs' : 'none');
    const controller = new AbortController();
    const call = trackPromise(
      two.locks.runWithReservation(CART, { waitMs: 3_000, signal: controller.signal }, () => 0),
    );
    await world.clock.advance(100);
    expect(two.network.count('withdraw')).toBeGreaterThan(0);
    controller.abort('stop');
    await flushPromises();
    expect(call.error).toBe('stop');
  });
});
