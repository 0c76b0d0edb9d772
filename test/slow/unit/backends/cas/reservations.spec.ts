import { describe, expect, it } from '@jest/globals';
import { type BackendClaim, CasBackend, type CasStore } from '../../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../../support/backends/memory.store.js';
import { trackPromise } from '../../../../support/backends/test-cluster.js';
import { withTimers } from '../../../../support/backends/with-timers.js';
import { countKeys } from '../../../../support/conformance/memory.fixture.js';
import { flushPromises, VirtualClock } from '../../../../support/time/virtual-clock.js';
import { GatedStore } from '../../../../unit/backends/cas/gated-store.js';

const DAY_MS = 86_400_000;

function setUp() {
  const clock = new VirtualClock();
  const store = new MemoryStore(() => clock.now());
  const connect = (through: CasStore = store): CasBackend => new CasBackend({ store: through }, { clock });
  return { clock, store, connect, countValues: () => countKeys({ list: () => store.list('') }) };
}

function reserve(backend: CasBackend, ttlMs: number, { key = 'key', owner = 'ann' } = {}) {
  return backend.updateReservation({ type: 'reserve', key, id: `id-${owner}`, owner, ttlMs });
}

/** Reserves the key, and returns the fields that identify the reservation in a `change` request. */
async function create(backend: CasBackend, ttlMs: number) {
  const { entry } = await reserve(backend, ttlMs);
  return { type: 'change', key: 'key', sequence: entry?.sequence ?? 0n, revision: 0 } as const;
}

async function readOwner(backend: CasBackend): Promise<string | undefined> {
  return (await backend.updateReservation({ type: 'read', key: 'key' })).entry?.reservation?.owner;
}

/** Reserves many keys at once. */
async function reserveMany(backend: CasBackend, prefix: string, count: number, ttlMs: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, index) => reserve(backend, ttlMs, { key: prefix + index })));
}

/** Makes an attempt that must be granted, and returns a number that has the order of the fencing tokens. */
async function grant(claim: BackendClaim): Promise<bigint> {
  const status = await claim.attempt({ enqueue: false });
  if (!status.held) throw new Error('the claim was not granted');
  return (status.sequence << 10n) + BigInt(status.ordinal ?? 0);
}

function withoutList(store: CasStore): CasStore {
  return { name: store.name, read: (key) => store.read(key), write: (...call) => store.write(...call) };
}

/** Returns the store without ages, as etcd is. It reports the `claimLifetimeMs` of each write. */
function withoutAges(store: CasStore, lifetimesMs: (number | undefined)[] = []): CasStore {
  const read: CasStore['read'] = async (key) => {
    const current = await store.read(key);
    return current && { ...current, ageMs: undefined };
  };
  const write: CasStore['write'] = async ({ claimLifetimeMs, ...change }) => {
    const result = await store.write(change);
    if (!result.ok) return { ok: false, current: await read(change.key) };
    lifetimesMs.push(claimLifetimeMs);
    return result;
  };
  return { name: store.name, read, write };
}

/** Returns the store with a delay of 50 ms before each request, and another before its response. */
function withLatency(store: CasStore, clock: VirtualClock): CasStore {
  const travel = (): Promise<void> => new Promise((resolve) => clock.setTimeout(resolve, 50));
  const delay = <T>(execute: () => Promise<T>): Promise<T> => travel().then(execute).finally(travel);
  return {
    name: store.name,
    read: (key) => delay(async () => store.read(key)),
    write: (...call) => delay(async () => store.write(...call)),
  };
}

/** Starts and ends a run as `runWithReservation` does. Returns false if there is no reservation. */
async function runOnce(backend: CasBackend): Promise<boolean> {
  const { entry } = await backend.updateReservation({ type: 'read', key: 'key' });
  if (entry?.reservation === undefined) return false;
  const run = backend.claim({
    key: 'key',
    id: 'run',
    maxHolders: 1,
    leaseMs: 10_000,
    reservationSequence: entry.sequence,
  });
  const { held } = await run.attempt({ enqueue: false });
  await run.withdraw();
  return held;
}

/** Repeats the `reserve` of the owner. Returns false if that has created a new reservation. */
async function confirm(backend: CasBackend): Promise<boolean> {
  return (await reserve(backend, 10_000)).entry?.reservation?.revision !== 0;
}

/** Repeats `use` without a pause for as long as it finds the reservation, and returns when it last began to do so. */
async function findLastUse(clock: VirtualClock, use: () => Promise<boolean>): Promise<number> {
  const startedAt = clock.now();
  let lastUseMs = 0;
  void (async () => {
    for (let elapsedMs = 0; await use(); elapsedMs = clock.now() - startedAt) lastUseMs = elapsedMs;
  })();
  await clock.advance(60_000);
  return lastUseMs;
}

describe.each([
  ['runs', runOnce],
  ['repeated reserves', confirm],
])('a reservation of 10 s that %s keep rewriting', (_, use) => {
  const withoutWriteTimes = (store: CasStore): CasStore => ({
    ...withoutList(store),
    read: async (key) => {
      const current = await store.read(key);
      return current && { ...current, writtenAt: undefined };
    },
    write: async (write) => {
      const result = await store.write(write);
      return result.ok ? result : { ok: false, current: await withoutWriteTimes(store).read(write.key) };
    },
  });

  it.each([
    ['one process', 'its clock', false],
    ['a new process each time', 'its clock', true],
    ['one process', 'only ages', false],
    ['one process', 'timers', false],
    ['a new process each time', 'timers', true],
  ] as const)('ends on time with %s, in a store that has %s', async (_name, kind, isNewProcess) => {
    const { clock, store, connect } = setUp();
    const stores = {
      'its clock': store,
      'only ages': withoutWriteTimes(store),
      timers: withTimers(store, () => clock.now()),
    };
    await reserve(connect(stores[kind]), 10_000);
    const open = (): CasBackend => connect(withLatency(stores[kind], clock));
    const backend = open();
    const lastUseMs = await findLastUse(clock, () => use(isNewProcess ? open() : backend));
    expect(lastUseMs).toBeGreaterThan(9_400);
    expect(lastUseMs).toBeLessThan(10_200);
  });

  it('ends with its timer for a process that has seen it only shortly before', async () => {
    const { clock, store, connect } = setUp();
    const timed = withTimers(store, () => clock.now());
    await reserve(connect(timed), 10_000);
    await clock.advance(9_000);
    const backend = connect(withLatency(timed, clock));
    expect(await findLastUse(clock, () => use(backend))).toBeLessThan(1_100);
  });

  it('is not prolonged if the clock of the store is set back', async () => {
    const { clock, connect } = setUp();
    let setBackMs = 0;
    const store = new MemoryStore(() => clock.now() - setBackMs);
    await reserve(connect(store), 10_000);
    clock.setTimeout(() => (setBackMs = DAY_MS), 5_010);
    const lastUseMs = await findLastUse(clock, () => use(connect(withLatency(store, clock))));
    expect(lastUseMs).toBeGreaterThan(9_400);
    expect(lastUseMs).toBeLessThan(10_400);
  });

  it('counts from its extension', async () => {
    const { clock, store, connect } = setUp();
    const change = await create(connect(), 10_000);
    await clock.advance(8_000);
    await runOnce(connect());
    await connect().updateReservation({ ...change, ttlMs: 10_000 });
    const lastUseMs = await findLastUse(clock, () => use(connect(withLatency(store, clock))));
    expect(lastUseMs).toBeGreaterThan(9_400);
    expect(lastUseMs).toBeLessThan(10_200);
  });
});

describe('a run in a compare-and-swap store', () => {
  it('has a smaller token than all waiters, whose tokens keep the order of their arrival', async () => {
    const { connect } = setUp();
    const backend = connect();
    const reservation = await create(backend, 60_000);
    const join = async (id: string, maxHolders: number): Promise<BackendClaim> => {
      const claim = backend.claim({ key: 'key', id, maxHolders, leaseMs: 10_000 });
      await claim.attempt({ enqueue: true });
      return claim;
    };
    const [first, ...readers] = [await join('a', 1), await join('b', Infinity), await join('c', Infinity)];
    const run = connect().claim({
      key: 'key',
      id: 'run',
      maxHolders: 1,
      leaseMs: 10_000,
      reservationSequence: reservation.sequence,
    });
    const tokens = [reservation.sequence << 10n, await grant(run)];
    // This waiter arrives after the start of the run, and is overtaken only by the new sequences of the others.
    const last = await join('d', 1);
    await backend.updateReservation({ ...reservation, ttlMs: 0 });
    await run.withdraw();
    for (const claims of [[first], readers, [last]]) {
      const granted = await Promise.all(claims.map(grant));
      expect(await Promise.all(claims.map(grant))).toEqual(granted);
      tokens.push(...granted);
      for (const claim of claims)
        expect([await claim.renew(10_000), await claim.withdraw()]).toEqual(['renewed', true]);
    }
    expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => Number(a - b)));
  });
});

describe('a reservation in a compare-and-swap store', () => {
  it('is created with one request, and leaves nothing in the cache', async () => {
    const { store, connect } = setUp();
    const gated = new GatedStore(store);
    const backend = connect(gated);
    await reserveMany(backend, 'key-', 200, 60_000);
    expect(gated.calls).toEqual(Array(200).fill('write'));
    await reserve(backend, 60_000, { key: 'key-150', owner: 'bob' });
    expect(backend['context'].writer['cache']['queues'].size).toBe(0);
  });

  it.each([60_000, 400 * DAY_MS])('ends after exactly %d ms, even if it was confirmed meanwhile', async (ttlMs) => {
    const { clock, connect } = setUp();
    await reserve(connect(), ttlMs);
    await clock.advance(ttlMs - 1);
    expect((await reserve(connect(), ttlMs)).entry?.reservation?.revision).toBe(1);
    expect(await readOwner(connect())).toBe('ann');
    await clock.advance(1);
    expect(await readOwner(connect())).toBeUndefined();
  });

  it('ends on time for a process that has observed it, and then reads its age from the store', async () => {
    const { clock, connect } = setUp();
    await reserve(connect(), 100_000);
    const backend = connect();
    const waiter = backend.claim({ key: 'key', id: 'waiter', maxHolders: 1, leaseMs: 1_000_000 });
    await waiter.attempt({ enqueue: true });
    await clock.advance(100_000);
    expect(await backend.inspect('key')).toMatchObject([{ id: 'waiter', held: true }]);
  });

  it.each([
    ['overlap', 30],
    ['follow each other without a pause', 200],
  ])('ends on time while repeated requests %s', async (_, intervalMs) => {
    const { clock, store, connect } = setUp();
    await reserve(connect(), 5_000);
    const backend = connect(withLatency(store, clock));
    const sequences = new Set<bigint | undefined>();
    for (let elapsedMs = 0; elapsedMs < 5_600; elapsedMs += intervalMs) {
      void reserve(backend, 5_000).then(({ entry }) => sequences.add(entry?.sequence));
      await clock.advance(intervalMs);
      if (elapsedMs < 4_800) expect(sequences.size).toBeLessThan(2);
    }
    expect(sequences.size).toBe(2);
  });

  it('is extended with one read and one write', async () => {
    const { store, connect } = setUp();
    const change = await create(connect(), 60_000);
    const gated = new GatedStore(store);
    const backend = connect(gated);
    await readOwner(backend);
    await backend.updateReservation({ ...change, ttlMs: 1_000 });
    expect([gated.calls, backend['context'].writer['cache']['queues'].size]).toEqual([['read', 'write'], 0]);
  });

  it('delays the renewal of its run by a twentieth of the lease at most, while its requests have to wait', async () => {
    const { clock, store, connect } = setUp();
    const { sequence } = await create(connect(), 60_000);
    const backend = connect({ ...withLatency(store, clock), maxConcurrentRequests: 3 });
    const run = backend.claim({ key: 'key', id: 'run', maxHolders: 1, leaseMs: 1_000, reservationSequence: sequence });
    void grant(run);
    await clock.advance(300);
    void reserveMany(backend, 'other-', 10, 60_000);
    for (let request = 0; request < 2; request += 1) {
      trackPromise(readOwner(backend));
      await clock.advance(1);
    }
    const renewal = trackPromise(Promise.resolve(run.renew(1_000)));
    await clock.advance(150);
    expect(renewal.value).toBe('renewed');
  });

  it('is not prolonged by repeated requests if the store reports no ages', async () => {
    const { clock, store, connect } = setUp();
    const lifetimesMs: number[] = [];
    const backend = connect(withoutAges(store, lifetimesMs));
    await reserve(backend, 10_000);
    expect(backend['context'].writer['cache']['queues'].size).toBe(0);
    for (let request = 0; request < 5; request += 1) {
      expect((await reserve(backend, 10_000)).entry?.reservation?.revision).toBe(request + 1);
      await clock.advance(2_000);
    }
    expect(lifetimesMs.map(Math.round)).toEqual([10_100, 10_100, 8_100, 6_100, 4_100, 2_100]);
    await clock.advance(99);
    expect(await readOwner(backend)).toBe('ann');
    await clock.advance(2);
    expect([await readOwner(backend), await store.read('key')]).toEqual([undefined, null]);
  });
});

describe('the sweep that a reservation request starts', () => {
  it('deletes 20,000 expired reservations, at most 1,024 for each request, and spares a live one', async () => {
    const { clock, store, connect, countValues } = setUp();
    const backend = connect();
    await reserve(backend, DAY_MS);
    await reserveMany(connect(withoutList(store)), 'cool-down-', 20_000, 10_000);
    await clock.advance(10_000);
    const counts: number[] = [];
    for (let request = 0; request < 20; request += 1) {
      await readOwner(backend);
      await flushPromises();
      counts.push(await countValues());
    }
    expect([counts[0], counts[1], counts.at(-1)]).toEqual([18_978, 17_954, 1]);
    expect(await readOwner(backend)).toBe('ann');
  });

  it('reads 64 keys for every 32 reservations if none has expired, and nothing in an idle process', async () => {
    const { clock, store, connect } = setUp();
    await reserveMany(connect(withoutList(store)), 'old-', 500, DAY_MS);
    const gated = Object.assign(new GatedStore(store), { list: (prefix: string) => store.list(prefix) });
    const backend = connect(gated);
    for (let index = 0; index < 70; index += 1) {
      await reserve(backend, DAY_MS, { key: `new-${index}` });
      await flushPromises();
    }
    await clock.advance(3_600_000);
    expect(gated.count('read')).toBe(128);
  });

  it('spares a reservation that was replaced after the sweep had read it', async () => {
    const { clock, store, connect } = setUp();
    const gated = Object.assign(new GatedStore(store), { list: (prefix: string) => store.list(prefix) });
    const [backend, other] = [connect(gated), connect(withoutList(store))];
    await reserve(other, 10_000);
    await clock.advance(10_000);
    gated.next('write', { executeAfter: new Promise<void>((resolve) => clock.setTimeout(resolve, 10)) });
    await backend.updateReservation({ type: 'read', key: 'another-key' });
    await clock.advance(5);
    await reserve(other, 10_000, { owner: 'bob' });
    await clock.advance(5);
    expect([await readOwner(other), gated.calls.includes('write')]).toEqual(['bob', true]);
  });

  it('stops when the backend is closed', async () => {
    const { clock, store, connect, countValues } = setUp();
    const backend = connect();
    await reserveMany(connect(withoutList(store)), 'cool-down-', 100, 10_000);
    await clock.advance(10_000);
    await Promise.all([readOwner(backend), backend.close()]);
    await flushPromises();
    expect(await countValues()).toBe(100);
  });

  it('is left to a store that deletes expired values by itself, and so is that of a record', async () => {
    const { clock, store, connect, countValues } = setUp();
    const backend = connect(Object.assign(store, { deletesExpiredValues: true }));
    await reserve(backend, 10_000, { key: 'cool-down' });
    await clock.advance(60_000);
    await readOwner(backend);
    await backend.records.write('run', { value: '', ttlMs: 1_000 }, undefined);
    await flushPromises();
    expect(await countValues()).toBe(2);
  });

  it('is not repeated in a store that reports no ages', async () => {
    const { clock, store, connect } = setUp();
    let listCount = 0;
    const list = (prefix: string): AsyncIterable<string> => {
      listCount += 1;
      return store.list(prefix);
    };
    const backend = connect({ ...withoutAges(store), list });
    await reserve(backend, DAY_MS);
    const countListsLater = async (): Promise<number> => {
      await clock.advance(10_000);
      await readOwner(backend);
      await flushPromises();
      return listCount;
    };
    expect([await countListsLater(), await countListsLater()]).toEqual([2, 2]);
  });
});
