import assert from 'node:assert';
import { describe, expect, it } from '@jest/globals';
import { decideReservation } from '../../../../lib/core/contract/decide-reservation.js';
import { NotSentError, type ReservationRequest, type ReservationResponse } from '../../../../lib/entries/backend.js';
import {
  LockConfigError,
  type LockManager,
  type LockManagerOptions,
  type Reservation,
} from '../../../../lib/core/index.js';
import {
  FaultyNetwork,
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const ANN = { key: 'a', owner: 'ann' };
const TTL = { ttlMs: 60_000 };

type Interceptor = (
  request: ReservationRequest,
  execute: () => Promise<ReservationResponse>,
) => Promise<ReservationResponse>;

/** Starts a process whose reservation requests are recorded, and pass through `link.intercept`. */
function startProcess(world: TestCluster, options: Partial<LockManagerOptions> = {}, backendFields: object = {}) {
  const requests: ReservationRequest[] = [];
  const link: { intercept: Interceptor } = { intercept: (_, execute) => execute() };
  const updateReservation = (request: ReservationRequest): Promise<ReservationResponse> => {
    requests.push(request);
    return link.intercept(request, async () => world.memory.updateReservation(request));
  };
  const backend = Object.assign(new FaultyNetwork(world.memory), { updateReservation }, backendFields);
  const { locks, events } = world.process({ backend, ...options });
  return { locks, events, requests, link, backend };
}

/** Executes the first request of a type, but loses its response. */
function loseFirstResponse(type: ReservationRequest['type']): Interceptor {
  let wasLost = false;
  return async (request, execute) => {
    const response = await execute();
    if (wasLost || request.type !== type) return response;
    wasLost = true;
    throw new Error('connection reset');
  };
}

const hang = (): Promise<never> => new Promise(() => undefined);

async function reserve(locks: LockManager, owner = 'ann', ttlMs = TTL.ttlMs): Promise<Reservation> {
  const result = await locks.reserve('a', { owner, ttlMs });
  assert(result.reserved);
  return result.reservation;
}

describe('decideReservation', () => {
  const current = { owner: 'ann', sequence: 7n, revision: 2 };
  const reserving = { type: 'reserve', key: 'a', id: 'x', owner: 'ann', ttlMs: 1 } as const;
  const changing = { type: 'change', key: 'a', sequence: 7n, revision: 2, ttlMs: 1 } as const;

  it.each<[string, ...Parameters<typeof decideReservation>]>([
    ['create', reserving, true, undefined],
    ['confirm', reserving, false, current],
    ['none', reserving, false, undefined],
    ['none', { ...reserving, owner: 'bob' }, false, current],
    ['extend', changing, false, current],
    ['remove', { ...changing, ttlMs: 0 }, false, current],
    ['none', { ...changing, revision: 1 }, false, current],
    ['none', { ...changing, sequence: 6n }, false, current],
    ['none', changing, true, undefined],
    ['none', { type: 'read', key: 'a' }, false, current],
  ])('returns %s in case %#', (decision, request, isQueueEmpty, reservation) => {
    expect(decideReservation(request, isQueueEmpty, reservation)).toBe(decision);
  });
});

describe('a reservation', () => {
  it('is returned again to its owner, and only its owner can extend or release it, from any process', async () => {
    const world = new TestCluster();
    const [one, two] = [startProcess(world), startProcess(world)];
    const reservation = await reserve(one.locks);
    const { expiresAt, handle } = reservation;
    await one.locks.close();
    await world.clock.advance(1_000);
    expect(await two.locks.reserve('a', { owner: 'ann', ...TTL })).toEqual({
      reserved: true,
      isNew: false,
      reservation,
    });
    expect(await two.locks.reserve('a', TTL)).toEqual({
      reserved: false,
      key: 'a',
      holder: { owner: 'ann', expiresAt },
    });
    expect(await two.locks.extendReservation({ key: 'a', owner: 'bob' }, TTL)).toBeNull();
    expect(await two.locks.releaseReservation({ key: 'a', owner: 'bob' })).toBe(false);
    const later = new Date(expiresAt.getTime() + 1_000);
    expect(await two.locks.extendReservation(handle, TTL)).toMatchObject({ handle, expiresAt: later });
    expect([await two.locks.releaseReservation(ANN), await two.locks.releaseReservation(ANN)]).toEqual([true, false]);
    expect([...one.events, ...two.events]).toMatchObject([
      { type: 'reserved', key: 'a', owner: 'ann', expiresAt },
      { type: 'reservation-extended', owner: 'ann', expiresAt: later },
      { type: 'reservation-released', owner: 'ann' },
    ]);
  });

  it('is refused the second time if it has no owner, and by a lock of the same process', async () => {
    const world = new TestCluster();
    const { locks } = startProcess(world);
    expect([await locks.reserve('a', TTL), await locks.reserve('a', TTL)]).toMatchObject([
      { reserved: true },
      { reserved: false },
    ]);
    const holder = { owner: undefined, expiresAt: new Date(world.clock.wall() + 10_000) };
    expect(await locks.run('b', () => locks.reserve('b', TTL))).toEqual({ reserved: false, key: 'b', holder });
  });

  it('can be serialized, and its handle does not match a later reservation of the same owner', async () => {
    const world = new TestCluster();
    const { locks } = startProcess(world);
    const reservation = await reserve(locks, 'ann', 99.5);
    const json = JSON.parse(JSON.stringify(reservation)) as ReturnType<Reservation['toJSON']>;
    const expiresAt = new Date(world.clock.wall() + 100).toISOString();
    expect(json).toEqual({
      ...ANN,
      expiresAt,
      fencingToken: `${reservation.fencingToken}`,
      handle: reservation.handle,
    });
    expect(await locks.runWithReservation(json, () => 'ran')).toBe('ran');
    await world.clock.advance(101);
    await reserve(locks);
    expect(await locks.extendReservation(json, TTL)).toBeNull();
    expect(await locks.releaseReservation(json)).toBe(false);
    await expect(locks.runWithReservation(json, hang)).rejects.toMatchObject({ reason: 'not-reserved' });
  });

  it('is shown by inspect after its run, and removed by forceRelease', async () => {
    const { locks, events } = startProcess(new TestCluster());
    const { expiresAt, fencingToken } = await reserve(locks);
    const { holders, waiters } = await locks.runWithReservation(ANN, () => locks.inspect('a'));
    expect(holders).toMatchObject([
      { reservation: undefined },
      { fencingToken: `${fencingToken}`, reservation: { owner: 'ann', expiresAt } },
    ]);
    expect(JSON.parse(JSON.stringify(holders[1]))).toMatchObject({
      fencingToken: `${fencingToken}`,
      reservation: { owner: 'ann', expiresAt: expiresAt.toISOString() },
    });
    expect(waiters).toEqual([]);
    expect(await locks.forceRelease('a', holders[1]!)).toBe(true);
    expect(await locks.extendReservation(ANN, TTL)).toBeNull();
    expect(events.at(-1)).toMatchObject({ type: 'forced', owner: 'ann' });
  });

  it('costs its process no timer, memory or request afterwards', async () => {
    const world = new TestCluster();
    const { locks, requests, backend } = startProcess(world);
    await reserve(locks);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    await world.clock.advance(2 * TTL.ttlMs);
    await locks.close();
    expect([requests.length, backend.calls.length]).toEqual([1, 0]);
  });
});

describe('invalid input', () => {
  it('is rejected before any request', async () => {
    const { locks, requests } = startProcess(new TestCluster());
    const { handle } = await reserve(locks);
    const changed = Array.from(
      handle,
      (each, i) => handle.slice(0, i) + (each === 'A' ? 'B' : 'A') + handle.slice(i + 1),
    );
    const handles = [...changed, handle.slice(0, -1), `${handle}.`, ` ${handle}`, '', 'a', { handle: 1 }];
    const owners = ['', 'é'.repeat(129), '\ud800', 1, null];
    const keys = ['', [['a']], 'nestjs-locked:a', undefined];
    const targets = [
      ...handles,
      ...[...owners, undefined].map((owner) => ({ key: 'a', owner })),
      ...keys.map((key) => ({ key, owner: 'ann' })),
      null,
      undefined,
    ];
    const badOptions = [
      ...[0, -1, NaN, Infinity, 401 * 86_400_000, '5', null, undefined].map((ttlMs) => ({ ttlMs })),
      { ...TTL, waitMs: 1 },
      undefined,
    ];
    const calls = [
      ...owners.map((owner) => locks.reserve('b', { ...TTL, owner: owner as never })),
      ...keys.map((key) => locks.reserve(key as never, TTL)),
      ...badOptions.flatMap((bad) => [locks.reserve('b', bad as never), locks.extendReservation(ANN, bad as never)]),
      ...targets.flatMap((target) => [
        locks.extendReservation(target as never, TTL),
        locks.releaseReservation(target as never),
        locks.runWithReservation(target as never, () => undefined),
      ]),
      ...[{ waitMs: -1 }, { additionalKeys: 1 }, { mode: 'shared' }, { leaseMs: 1 }, null].map((bad) =>
        locks.runWithReservation(ANN, bad as never, () => undefined),
      ),
      locks.runWithReservation(ANN, {} as never),
      locks.releaseReservation(ANN, TTL as never),
    ];
    const outcomes = await Promise.all(calls.map(async (call) => call.catch((error: unknown) => error)));
    expect(outcomes.filter((outcome) => !(outcome instanceof LockConfigError))).toEqual([]);
    expect(requests).toHaveLength(1);
  });

  it('includes a backend without reservations', async () => {
    const { locks } = startProcess(new TestCluster(), {}, { updateReservation: undefined });
    const refusal = { code: 'LOCK_CONFIG', message: expect.stringContaining('does not support reservations') };
    await expect(locks.reserve('a', TTL)).rejects.toMatchObject(refusal);
    await expect(locks.runWithReservation(ANN, hang)).rejects.toMatchObject(refusal);
  });
});

describe('a failed request', () => {
  it('is repeated, and the call returns what it would have returned with the lost response', async () => {
    const world = new TestCluster();
    const { locks, link, events } = startProcess(world);
    const withLostResponse = async <T>(type: ReservationRequest['type'], call: () => Promise<T>) => {
      link.intercept = loseFirstResponse(type);
      const result = trackPromise(call());
      await world.clock.advance(100);
      return result.value;
    };
    expect(await withLostResponse('reserve', () => locks.reserve('a', { owner: 'ann', ...TTL }))).toMatchObject({
      isNew: true,
    });
    expect(await withLostResponse('change', () => locks.extendReservation(ANN, TTL))).toMatchObject(ANN);
    expect(await withLostResponse('change', () => locks.releaseReservation(ANN))).toBe(true);
    expect(events.map(({ type }) => type)).toEqual(['reserved', 'reservation-extended', 'reservation-released']);
  });

  it('does not release a later reservation of the same owner when it is repeated', async () => {
    const world = new TestCluster();
    const [one, two] = [startProcess(world), startProcess(world)];
    await reserve(one.locks);
    one.link.intercept = loseFirstResponse('change');
    const release = trackPromise(one.locks.releaseReservation(ANN));
    await flushPromises();
    await reserve(two.locks);
    await world.clock.advance(100);
    expect([release.value, await world.queueLength('a')]).toEqual([true, 1]);
  });

  it('does not undo a repeated reserve when it arrives late', async () => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world);
    await reserve(locks);
    link.intercept = (request, execute) => (request.type === 'change' ? hang() : execute());
    const release = trackPromise(locks.releaseReservation(ANN));
    await world.clock.advance(5_000);
    expect(release.error).toMatchObject({ code: 'LOCK_BACKEND' });
    const delayed = requests.at(-1)!;
    await reserve(locks);
    expect(await world.memory.updateReservation(delayed)).toMatchObject({ isApplied: false });
  });

  it('does not count as the release if it was not sent', async () => {
    const world = new TestCluster();
    const [one, two] = [startProcess(world), startProcess(world)];
    await reserve(one.locks);
    one.link.intercept = async (request, execute) => {
      if (request.type === 'read' || !(await two.locks.releaseReservation(ANN))) return execute();
      throw new NotSentError(new Error('not connected'));
    };
    const release = trackPromise(one.locks.releaseReservation(ANN));
    await world.clock.advance(100);
    expect(release.value).toBe(false);
  });

  it('is limited by timeoutMs, except in runWithReservation, which has the backendTimeoutMs of a lock', async () => {
    const { locks } = startProcess(new TestCluster());
    const ofLock = { backendTimeoutMs: 1, operation: 'Seats.hold' };
    const ofReservation = { timeoutMs: 1, operation: 'Seats.hold' };
    await expect(locks.reserve('a', { ...TTL, ...ofLock })).rejects.toThrow(LockConfigError);
    await expect(locks.extendReservation(ANN, { ...TTL, ...ofLock })).rejects.toThrow(LockConfigError);
    await expect(locks.releaseReservation(ANN, ofLock)).rejects.toThrow(LockConfigError);
    await expect(locks.runWithReservation(ANN, ofReservation, () => undefined)).rejects.toThrow(LockConfigError);
  });

  it('fails the call after timeoutMs, and nothing is sent afterwards', async () => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world);
    link.intercept = () => Promise.reject(new Error('connection refused'));
    const result = trackPromise(locks.reserve('a', { ...TTL, owner: 'ann', timeoutMs: 2_000 }));
    await world.clock.advance(1_999);
    expect(result.state).toBe('pending');
    await world.clock.advance(1);
    expect(result.error).toMatchObject({ code: 'LOCK_BACKEND', message: expect.stringContaining('refused') });
    const { length } = requests;
    await world.clock.advance(60_000);
    expect([requests.length, getRetainedState(locks)]).toEqual([length, NO_RETAINED_STATE]);
  });

  it('is not repeated after a permanent error', async () => {
    const { locks, link, requests } = startProcess(new TestCluster());
    link.intercept = () => Promise.reject(new LockConfigError('wrong password'));
    await expect(locks.reserve('a', { ...TTL, owner: 'ann' })).rejects.toThrow('wrong password');
    expect(requests).toHaveLength(1);
  });

  it('does not make the attempt of a lock wait', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world, {}, { maxConcurrentAttempts: 1 });
    link.intercept = () => hang();
    trackPromise(locks.reserve('a', TTL));
    const run = trackPromise(locks.run('b', () => 'ran'));
    await world.clock.advance(10);
    expect(run.value).toBe('ran');
  });

  it('waits for a limit of concurrent requests, and is never sent if its call times out meanwhile', async () => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world, {}, { maxConcurrentAttempts: 1 });
    link.intercept = (_, execute) => world.after(500).then(execute);
    const results = [1_000, 200, 2_000].map((timeoutMs, index) =>
      trackPromise(locks.reserve(`${index}`, { ...TTL, timeoutMs })),
    );
    await world.clock.advance(2_000);
    expect(results.map(({ state }) => state)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(requests.map(({ key }) => key)).toEqual(['0', '2']);
  });
});

describe('a failed reserve without an owner', () => {
  const loseResponses: Interceptor = async (_, execute) => {
    await execute();
    throw new Error('connection reset');
  };
  const refuse: Interceptor = () => Promise.reject(new NotSentError(new Error('connection refused')));

  it.each([
    { outageMs: 18_000, keysLeft: 0 },
    { outageMs: 21_000, keysLeft: 1 },
  ])('leaves $keysLeft keys if the outage lasts for another $outageMs ms', async ({ outageMs, keysLeft }) => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    link.intercept = loseResponses;
    const call = trackPromise(locks.reserve('a', TTL));
    await world.clock.advance(5_000);
    expect(call.error).toMatchObject({ code: 'LOCK_BACKEND' });
    await world.clock.advance(outageMs);
    link.intercept = (_, execute) => execute();
    await world.clock.advance(15_000);
    expect([await world.queueLength('a'), getRetainedState(locks)]).toEqual([keysLeft, NO_RETAINED_STATE]);
  });

  it('releases all keys of a list, and reports those that it had reported as reserved', async () => {
    const world = new TestCluster();
    const { locks, link, events } = startProcess(world);
    link.intercept = (request, execute) =>
      request.type === 'reserve' && request.key === 'b' ? loseResponses(request, execute) : execute();
    trackPromise(locks.reserve(['a', 'b'], TTL));
    await world.clock.advance(5_001);
    expect([await world.queueLength('a'), await world.queueLength('b')]).toEqual([0, 0]);
    expect(events.map(({ type, key }) => `${type} ${key}`)).toEqual(['reserved a', 'reservation-released a']);
  });

  it('releases a key of a refused list, although its own repeated request has confirmed it', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    link.intercept = loseFirstResponse('reserve');
    const call = trackPromise(locks.reserve(['a', 'b'], TTL));
    await flushPromises();
    await locks.reserve('b', TTL);
    await world.clock.advance(1_000);
    expect([call.value?.reserved, await world.queueLength('a')]).toEqual([false, 0]);
  });

  it.each([500, 8_000])('releases the key if the request arrives only after %i ms', async (delayMs) => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    link.intercept = (request, execute) =>
      request.type === 'reserve' ? world.after(delayMs).then(execute) : execute();
    trackPromise(locks.reserve('a', { ...TTL, timeoutMs: 100 }));
    await world.clock.advance(delayMs);
    expect(await world.queueLength('a')).toBe(1);
    await world.clock.advance(10_000);
    expect(await world.queueLength('a')).toBe(0);
  });

  it('leaves the reservation of a later call alone', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    link.intercept = hang;
    trackPromise(locks.reserve('a', TTL));
    await world.clock.advance(5_001);
    link.intercept = (_, execute) => execute();
    await locks.reserve('a', TTL);
    await world.clock.advance(30_000);
    expect(await world.queueLength('a')).toBe(1);
  });

  it('sends no withdrawal if no request was sent', async () => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world);
    link.intercept = refuse;
    trackPromise(locks.reserve('a', TTL));
    await world.clock.advance(30_000);
    expect(requests.filter(({ type }) => type !== 'reserve')).toEqual([]);
  });

  it('is withdrawn if the close has rejected it', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world, { drainMs: 0 });
    link.intercept = (request, execute) =>
      request.type === 'reserve' ? execute().then(hang) : world.after(10).then(execute);
    trackPromise(locks.reserve('a', TTL));
    const keysLeft = trackPromise(locks.close().then(() => world.queueLength('a')));
    await world.clock.advance(100);
    expect(keysLeft.value).toBe(0);
  });

  it('delays the close only briefly during an outage, and sends nothing after it', async () => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world);
    link.intercept = loseResponses;
    trackPromise(locks.reserve('a', TTL));
    await world.clock.advance(5_001);
    const requestsAtClose = trackPromise(locks.close().then(() => requests.length));
    await world.clock.advance(3_000);
    expect(requestsAtClose.state).toBe('fulfilled');
    await world.clock.advance(30_000);
    expect(requests.length).toBe(requestsAtClose.value);
  });
});

describe('extending or releasing a reservation', () => {
  it.each([
    ['contention if the owner keeps reserving', Infinity, /other calls of the same owner kept/],
    ['a timeout if the backend stops responding after a conflict', 1, /^(?!.*same owner).*5000 ms/],
  ])('reports %s', async (_, conflictCount, message) => {
    const world = new TestCluster();
    const { locks, link, requests } = startProcess(world);
    const other = startProcess(world).locks;
    await reserve(other);
    link.intercept = async (_request, execute) => {
      if (requests.length > conflictCount + 1) return hang();
      await new Promise<void>((resolve) => world.clock.setTimeout(resolve, 70));
      await reserve(other);
      return execute();
    };
    const failure = locks.releaseReservation(ANN).catch(String);
    await world.clock.advance(6_000);
    expect(await failure).toMatch(message);
  });

  it('does not repeat a change that a faulty backend refuses without a conflict', async () => {
    const { locks, link, requests } = startProcess(new TestCluster());
    await reserve(locks);
    let found: ReservationResponse | undefined;
    link.intercept = async (_request, execute) => (requests.length > 10 ? execute() : (found ??= await execute()));
    await expect(locks.releaseReservation(ANN)).rejects.toThrow('has the expected revision');
  });
});

describe('runWithReservation', () => {
  it('renews a lock of its own with a larger token, refuses a second run, and outlasts a release', async () => {
    const world = new TestCluster();
    const [one, two] = [startProcess(world), startProcess(world)];
    const reservation = await reserve(one.locks);
    const firstToken = await two.locks.runWithReservation(reservation, (lock) => lock.fencingToken);
    const run = trackPromise(
      one.locks.runWithReservation(ANN, { leaseMs: 300 }, (lock) => world.after(2_000).then(() => lock.fencingToken)),
    );
    await world.clock.advance(1_000);
    const busy = { reason: 'busy', message: expect.stringContaining('Another call is running') };
    for (const { locks } of [one, two]) await expect(locks.runWithReservation(ANN, hang)).rejects.toMatchObject(busy);
    expect(await two.locks.releaseReservation(ANN)).toBe(true);
    expect(await two.locks.tryAcquire('a')).toBeNull();
    await world.clock.advance(1_000);
    expect(reservation.fencingToken < firstToken && firstToken < run.value!).toBe(true);
    await expect(two.locks.runWithReservation(ANN, hang)).rejects.toMatchObject({ reason: 'not-reserved' });
    await flushPromises();
    expect(two.events.at(-1)).toMatchObject({ type: 'acquire-failed', error: { reason: 'not-reserved' } });
    expect(await world.queueLength('a')).toBe(0);
  });

  it.each(['before', 'during'])('does not let in a caller of its process that arrived %s the run', async (when) => {
    const world = new TestCluster();
    const { locks } = startProcess(world);
    await reserve(locks);
    const wait = () => trackPromise(locks.run('a', (lock) => lock.fencingToken));
    const earlyWaiter = when === 'before' ? wait() : undefined;
    const run = trackPromise(locks.runWithReservation(ANN, (lock) => world.after(10).then(() => lock.fencingToken)));
    await flushPromises();
    const waiter = earlyWaiter ?? wait();
    await world.clock.advance(1_000);
    expect([run.state, waiter.state]).toEqual(['fulfilled', 'pending']);
    await locks.releaseReservation(ANN);
    await world.clock.advance(10);
    expect(waiter.value! > run.value!).toBe(true);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('is refused inside a transaction or a lock on its key', async () => {
    let isInTransaction = false;
    const { locks } = startProcess(new TestCluster(), { isInTransaction: () => isInTransaction });
    await reserve(locks);
    await locks.runWithReservation(ANN, async () => {
      isInTransaction = true;
      await expect(locks.runWithReservation({ ...ANN, key: 'b' }, hang)).rejects.toThrow('inside an open transaction');
      await expect(locks.runWithReservation(ANN, hang)).rejects.toThrow('Remove the outer lock');
      expect(await locks.run('a', { reentrant: true }, () => 'nested')).toBe('nested');
      expect(await locks.releaseReservation(ANN)).toBe(true);
    });
  });

  it('stops waiting for the backend when its signal aborts', async () => {
    const { locks, link, events } = startProcess(new TestCluster());
    link.intercept = hang;
    const controller = new AbortController();
    const run = trackPromise(locks.runWithReservation(ANN, { signal: controller.signal }, hang));
    controller.abort('canceled');
    await flushPromises();
    expect([run.error, events]).toMatchObject(['canceled', [{ type: 'aborted' }]]);
  });
});

describe('a shutdown', () => {
  it('waits for a run that is still reading its reservation, keeps the reservation, and refuses later calls', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    await reserve(locks);
    link.intercept = (_, execute) => world.after(100).then(execute);
    const run = trackPromise(locks.runWithReservation(ANN, () => world.after(500)));
    const drain = trackPromise(locks.drain());
    await world.clock.advance(599);
    expect(drain.state).toBe('pending');
    await world.clock.advance(1);
    await locks.close();
    expect([run.state, await world.queueLength('a')]).toEqual(['fulfilled', 1]);
    await expect(locks.releaseReservation(ANN)).rejects.toThrow('closed or shutting down');
  });

  it('rejects a call that the backend does not answer', async () => {
    const world = new TestCluster();
    const { locks, link } = startProcess(world);
    link.intercept = hang;
    const result = trackPromise(locks.reserve('a', { ...TTL, owner: 'ann', timeoutMs: Infinity }));
    const closing = trackPromise(locks.close());
    await world.clock.advance(2_000);
    expect([result.error, closing.state]).toMatchObject([{ code: 'LOCK_BACKEND' }, 'fulfilled']);
  });
});
