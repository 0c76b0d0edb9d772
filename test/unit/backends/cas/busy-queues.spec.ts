import { beforeEach, describe, expect, it } from '@jest/globals';
import { EtcdStore } from '../../../../lib/backends/etcd/etcd.store.js';
import type { EtcdBackendOptions } from '../../../../lib/entries/etcd.js';
import {
  type BackendClaim,
  CasBackend,
  type CasBackendOptions,
  type CasStore,
} from '../../../../lib/entries/backend.js';
import { type Clock, type Random } from '../../../../lib/utils/clock.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import type { PostgresBackendOptions } from '../../../../lib/entries/postgres.js';
import { PostgresStore } from '../../../../lib/backends/postgres/postgres.store.js';
import { SharedMemoryBackend, type SharedMemoryBackendOptions } from '../../../../lib/entries/shared-memory.js';
import { SharedMemoryStore } from '../../../../lib/backends/shared-memory/shared-memory.store.js';
import { LockManager } from '../../../../lib/core/index.js';
import { NotSentError } from '../../../../lib/errors/not-sent.error.js';
import { systemClock } from '../../../../lib/utils/clock.js';
import { withEdits } from '../../../support/backends/with-edits.js';
import { createRepeatableRandom } from '../../../support/time/repeatable-random.js';
import { flushPromises, VirtualClock } from '../../../support/time/virtual-clock.js';
import { createAgelessStore, GatedStore } from './gated-store.js';

const enqueue = { enqueue: true };

let random: Random;
beforeEach(() => {
  random = createRepeatableRandom();
});

describe('a hundred processes that wait for one key', () => {
  it('need a few calls each while it is held, and are all served', async () => {
    const clock = new VirtualClock();
    const store = new GatedStore();
    const managers = Array.from({ length: 100 }, () => {
      return new LockManager(
        { backend: new CasBackend({ store }, { clock, random }), waitMs: 60_000 },
        { clock, random },
      );
    });
    const first = await managers[0]!.acquire('k');
    let served = 0;
    const callers = managers.map((manager) => manager.run('k', async () => void (served += 1)));
    await clock.advance(2_000);
    const joined = store.calls.length;
    await clock.advance(18_000);
    // Each writes about four heartbeats, and most of them meet a conflict before.
    expect(store.calls.length - joined).toBeLessThan(2_000);

    const released = first.release();
    await clock.advance(20_000);
    await Promise.all([released, ...callers]);
    expect(served).toBe(100);
  });
});

describe('a store that notifies only the next holder', () => {
  it('does not make a waiter count the departures that it was not told of', async () => {
    const clock = new VirtualClock();
    const store = withEdits(new MemoryStore(() => clock.now()));
    let isAddressed = false;
    const watch: CasStore['watch'] = (key, onChange) => store.watch(key, (head) => isAddressed && onChange(head));
    const others = new CasBackend({ store }, { clock, random });
    const ahead = Array.from({ length: 25 }, (_, index) =>
      others.claim({ key: 'k', id: `ahead-${index}`, maxHolders: 1, leaseMs: 600_000 }),
    );
    for (const claim of ahead) await Promise.all([claim.attempt(enqueue), clock.advance(1)]);
    const backend = new CasBackend({ store: { ...store, watch } }, { clock, random });
    let isGranted = false;
    const locks = new LockManager({ backend, leaseMs: 600_000, waitMs: Infinity }, { clock, random });
    const waiting = locks.run('k', () => (isGranted = true));
    await clock.advance(10);
    for (const claim of ahead.slice(0, -1)) await Promise.all([claim.withdraw(), clock.advance(1)]);

    // The last holder shuts down, and shortens its lease. That concerns all waiters.
    isAddressed = true;
    await Promise.all([ahead.at(-1)!.renew(400), clock.advance(1)]);
    await clock.advance(600);
    expect(isGranted).toBe(true);
    await waiting;
  });
});

describe('a store without notifications', () => {
  function manager(clock: VirtualClock, store: CasStore): LockManager {
    const { read, write } = store;
    const silent: CasStore = { name: 'silent', read: read.bind(store), write: write.bind(store) };
    const backend = new CasBackend({ store: silent }, { clock, random });
    return new LockManager({ backend, maxLocalHandOffs: 0, waitMs: 60_000 }, { clock, random });
  }

  it('delays no waiter whose turn comes with a release of its own process', async () => {
    const clock = new VirtualClock();
    const locks = manager(clock, createAgelessStore());
    let served = 0;
    const callers = Array.from({ length: 50 }, () => locks.run('k', () => void (served += 1)));
    await clock.advance(100);
    expect(served).toBe(50);
    await Promise.all(callers);
  });

  it.each([10, 100, 1_000])('leaves a key that is held for %s ms free for a short part of that', async (heldMs) => {
    const clock = new VirtualClock();
    const store = new GatedStore();
    let served = 0;
    const replicas = Array.from({ length: 3 }, async () => {
      const locks = manager(clock, store);
      for (let turn = 0; turn < 10; turn += 1) {
        await locks.run('k', () => new Promise<void>((resolve) => void clock.setTimeout(resolve, heldMs)));
        served += 1;
      }
    });
    await clock.advance(heldMs * 30 * 1.5);
    expect(served).toBe(30);
    expect(store.calls.length / served).toBeLessThan(50);
    await Promise.all(replicas);
  });
});

describe('a free lock', () => {
  it('notifies no other process, and does not watch the store', async () => {
    const store = new GatedStore();
    const changes: string[] = [];
    store.watch('k', () => changes.push('changed'));
    const watched: string[] = [];
    const behind: GatedStore = Object.create(store);
    behind.watch = (key, changed) => {
      watched.push(key);
      return store.watch(key, changed);
    };
    const locks = new LockManager({ backend: new CasBackend({ store: behind }), leaseMs: 200_000 });
    for (let round = 0; round < 5; round += 1) await locks.run('k', async () => undefined);
    await flushPromises();
    expect([changes, watched]).toEqual([[], []]);
    await locks.close();
  });
});

describe('a holder that others wait for', () => {
  it('notifies them of no renewal, unless its lease will end earlier', async () => {
    const store = createAgelessStore();
    const claim = (id: string): BackendClaim =>
      new CasBackend({ store }, { clock: new VirtualClock() }).claim({ key: 'k', id, maxHolders: 1, leaseMs: 10_000 });
    const [holder, waiter] = [claim('holder'), claim('waiter')];
    await holder.attempt(enqueue);
    await waiter.attempt(enqueue);
    let changes = 0;
    store.watch('k', () => (changes += 1));
    expect(await holder.renew(10_000)).toBe('renewed');
    await flushPromises();
    expect(changes).toBe(0);
    expect(await holder.renew(1_000)).toBe('renewed');
    await flushPromises();
    expect(changes).toBe(1);
  });
});

describe('the claims of a process', () => {
  it('leave no timer behind when their calls are answered', async () => {
    const alarms = new Set<object>();
    const alarm: Clock['setTimeout'] = () => {
      const set = { cancel: () => void alarms.delete(set), ref: () => undefined, unref: () => undefined };
      alarms.add(set);
      return set;
    };
    const clock = { ...systemClock, setTimeout: alarm };
    const backend = new CasBackend({ store: new MemoryStore() }, { clock, random });
    const locks = new LockManager({ backend, leaseMs: 200_000 });
    const run = (): Promise<void> => locks.run('k', { mode: { limit: 2 } }, async () => undefined);
    for (let round = 0; round < 10; round += 1) await Promise.all([run(), run(), run()]);
    await locks.close();
    expect(alarms.size).toBe(0);
  });
});

describe('the locks of a process on one key', () => {
  it('need one write each third of a lease, whenever they were acquired', async () => {
    const clock = new VirtualClock();
    const store = new GatedStore();
    const locks = new LockManager(
      { backend: new CasBackend({ store }, { clock, random }), leaseMs: 3_000 },
      { clock, random },
    );
    for (let n = 0; n < 12; n += 1) {
      await locks.acquire('k', { mode: { limit: 12 } });
      await clock.advance(150);
    }
    await clock.advance(1_000);
    const before = store.calls.length;
    await clock.advance(30_000);
    expect(store.calls.length - before).toBeLessThanOrEqual(40);
    expect(store.calls.length - before).toBeGreaterThanOrEqual(30);
  });
});

describe('a claim whose write was not sent', () => {
  it('is withdrawn at once, because nothing can arrive later', async () => {
    const store = new GatedStore();
    store.write = () => Promise.reject(new NotSentError(new Error('no connection')));
    const claim = new CasBackend({ store }, { clock: new VirtualClock() }).claim({
      key: 'k',
      id: 'unsent',
      maxHolders: 1,
      leaseMs: 1_000,
    });
    await expect(claim.attempt(enqueue)).rejects.toThrow('no connection');
    expect(await claim.withdraw()).toBe(false);
  });
});

describe('an option that does not exist', () => {
  const store = new MemoryStore();
  const url = 'postgres://localhost/locks';
  const buffer = SharedMemoryBackend.allocate({ keys: 1 });
  it.each([
    ['stor', 'store', () => new CasBackend({ store, stor: 1 } as CasBackendOptions)],
    ['tables', 'table', () => new PostgresStore({ url, tables: 'locks' } as PostgresBackendOptions)],
    ['prefx', 'prefix', () => new EtcdStore({ url: 'http://localhost:2379', prefx: 'a' } as EtcdBackendOptions)],
    ['bufer', 'buffer', () => new SharedMemoryStore({ buffer, bufer: 1 } as SharedMemoryBackendOptions)],
  ])('is refused with a list of the right ones: %s', (name, nearest, create) => {
    expect(create).toThrow(new RegExp(`unknown option "${name}".* ${nearest}[,.]`));
  });
});
