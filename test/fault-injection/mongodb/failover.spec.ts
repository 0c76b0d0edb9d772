import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { type Lock, LockManager } from '../../../lib/core/index.js';
import { type BackendClaim, type LockBackend } from '../../../lib/entries/backend.js';
import { MongoBackend } from '../../../lib/entries/mongodb.js';
import { closeAfterTest } from '../../support/backends/store-setup.js';
import {
  isWritablePrimary,
  type MongoReplicaSet,
  startMongoReplicaSet,
} from '../../support/servers/mongodb-replica-set.js';
import { type MongoDbServer } from '../../support/servers/mongodb-server.js';
import { until } from '../../support/time/until.js';

/** Options that would let the driver report unconfirmed writes as successful, or read from a secondary. */
const NO_CONFIRMATION = 'w=0&readPreference=secondary';
const ONE_CONFIRMATION = 'w=1&journal=false&readConcernLevel=local&readPreference=nearest';
/** Longer than any test. */
const LONG_MS = 1_200_000;
const SHORT_LEASE_MS = 4_000;

let replicaSet: MongoReplicaSet;
beforeAll(async () => {
  replicaSet = await startMongoReplicaSet();
});
afterAll(() => replicaSet.stop());

describe('a primary that is cut off and still believes that it leads', () => {
  /** A process that reaches only the old primary, with what it got before the cut. Its keys start with its name. */
  interface StaleProcess {
    readonly name: string;
    readonly backend: LockBackend;
    readonly locks: LockManager;
    readonly lock: Lock;
    readonly claim: BackendClaim;
    readonly oldVersion: string;
  }

  let oldPrimary: MongoDbServer;
  let client: MongoClient;
  let processes: readonly StaleProcess[];
  /** The backend and the manager of a process that reaches the new primary. */
  let current: LockBackend;
  let currentLocks: LockManager;

  const toContent = (value: string): { value: string; ttlMs: number } => ({ value, ttlMs: LONG_MS });
  const createClaim = (backend: LockBackend, key: string): BackendClaim =>
    backend.claim({ key, id: 'stale', maxHolders: 1, leaseMs: LONG_MS });

  /** Each step is repeated, because the short timeout of the backend is meant for the time after the cut. */
  async function startProcess(name: string, backend: LockBackend): Promise<StaleProcess> {
    const oldVersion = await until('the record is written', async () => {
      await backend.records.write(name, toContent('old'), undefined);
      return (await backend.records.read(name))?.version;
    });
    const claim = createClaim(backend, `${name}:claimed`);
    await until('the claim is granted', async () => (await claim.attempt({ enqueue: true })).held);
    const locks = new LockManager({ backend, leaseMs: SHORT_LEASE_MS, drainMs: 0 });
    const lock = await until('the lock is acquired', () => locks.acquire(`${name}:held`));
    return { name, backend, locks, lock, claim, oldVersion };
  }

  /** Makes the calls in each process, and expects that none of them gets an answer. */
  async function expectNoAnswers(getCalls: (process: StaleProcess) => Record<string, unknown>): Promise<void> {
    const answers: Record<string, unknown> = {};
    const calls = processes.flatMap((process) =>
      Object.entries(getCalls(process)).map(async ([call, result]) => {
        answers[`${process.name}: ${call}`] = await result;
      }),
    );
    await Promise.allSettled(calls);
    expect(answers).toStrictEqual({});
    expect(await isWritablePrimary(oldPrimary)).toBe(true);
  }

  beforeAll(async () => {
    oldPrimary = await replicaSet.findPrimary();
    client = new MongoClient(`${oldPrimary.url}&${ONE_CONFIRMATION}`);
    const commandTimeoutMs = 1_500;
    await oldPrimary.client
      .db()
      .collection('control')
      .insertOne({ value: 'old' }, { writeConcern: { w: 3 } });
    processes = await Promise.all([
      startProcess('url', new MongoBackend({ url: `${oldPrimary.url}&${NO_CONFIRMATION}`, commandTimeoutMs })),
      startProcess('client', new MongoBackend({ client, commandTimeoutMs })),
    ]);

    replicaSet.cutOff(oldPrimary);
    const newPrimary = await replicaSet.elect(replicaSet.getOthers(oldPrimary));
    current = new MongoBackend({ url: newPrimary.url, commandTimeoutMs: 60_000 });
    currentLocks = new LockManager({ backend: current, leaseMs: LONG_MS, waitMs: LONG_MS, drainMs: 0 });
    await newPrimary.client
      .db()
      .collection('control')
      .updateOne({}, { $set: { value: 'new' } }, { writeConcern: { w: 'majority' } });
    for (const { name, oldVersion } of processes) {
      expect(await current.records.write(name, toContent('new'), oldVersion)).toMatchObject({ ok: true });
      expect(await current.records.write(`${name}:added`, toContent('new'), undefined)).toMatchObject({ ok: true });
      expect(await current.evict(`${name}:claimed`, 'stale')).toBe(true);
    }
  });

  afterAll(async () => {
    replicaSet.reconnect();
    await Promise.all([currentLocks, ...processes.map(({ locks }) => locks)].map((locks) => locks.close()));
    await client.close();
  });

  it('returns an outdated value to a "majority" read, which is why the store uses none', async () => {
    const control = oldPrimary.client.db().collection('control');
    expect(await control.findOne({}, { readConcern: { level: 'majority' } })).toMatchObject({ value: 'old' });
    expect(await isWritablePrimary(oldPrimary)).toBe(true);
  });

  it('answers no read of the store', async () => {
    await expectNoAnswers(({ name, backend }) => ({
      'read a record that has changed': backend.records.read(name),
      'read a record that was added': backend.records.read(`${name}:added`),
      'inspect a lock that was released': backend.inspect(`${name}:claimed`),
    }));
  });

  it('confirms no grant, renewal, reservation or write of a record', async () => {
    await expectNoAnswers(({ name, backend, claim, oldVersion }) => ({
      acquire: createClaim(backend, `${name}:free`).attempt({ enqueue: false }),
      renew: claim.renew(LONG_MS),
      reserve: backend.updateReservation?.({
        type: 'reserve',
        key: `${name}:reserved`,
        id: 'stale',
        owner: name,
        ttlMs: LONG_MS,
      }),
      'change a record': backend.records.write(name, toContent('unconfirmed'), oldVersion),
      'add a record': backend.records.write(`${name}:added`, toContent('unconfirmed'), undefined),
    }));
  });

  it('lets its holders lose their locks before the new primary grants them, with larger tokens', async () => {
    const takeOvers = processes.map(async ({ name, lock }) => {
      const next = await currentLocks.acquire(`${name}:held`);
      expect(lock.held).toBe(false);
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
    });
    await Promise.all(takeOvers);
  });

  it('has only the confirmed values after it has rejoined the others and leads again', async () => {
    const confirmed = await Promise.all(processes.map(({ name }) => current.records.read(name)));
    replicaSet.reconnect();
    await until('the old primary has caught up', async () => {
      const control = await oldPrimary.client.db().collection('control').findOne();
      return control?.['value'] === 'new';
    });
    await replicaSet.elect([oldPrimary]);
    for (const [index, { name, backend, claim }] of processes.entries()) {
      const record = await until('the record is read', () => backend.records.read(name));
      expect(record).toMatchObject({ value: 'new', version: confirmed[index]?.version });
      expect(await until('the renewal is answered', () => claim.renew(LONG_MS))).not.toBe('renewed');
      expect(await until('the key is read', () => backend.inspect(`${name}:reserved`))).toEqual([]);
    }
  });
});

describe('a held lock', () => {
  function openManager(urlOptions: string): LockManager {
    const backend = new MongoBackend({ url: `${replicaSet.url}&${urlOptions}` });
    return closeAfterTest(new LockManager({ backend, leaseMs: LONG_MS, waitMs: LONG_MS, drainMs: 0 }));
  }

  /** Expects that a holder and a waiter keep their places, and that the tokens of a used and an unused key rise. */
  async function expectSurvival(key: string, injectFault: () => Promise<unknown>): Promise<void> {
    const [first, second] = [openManager(NO_CONFIRMATION), openManager(ONE_CONFIRMATION)];
    const getToken = (locks: LockManager): Promise<bigint> =>
      until('a free key is locked', () => locks.run(`${key}:free`, ({ fencingToken }) => fencingToken));
    const inspect = (): ReturnType<LockManager['inspect']> => until('the key is read', () => first.inspect(key));
    const lock = await until('the lock is acquired', () => first.acquire(key));
    const next = second.acquire(key, { backendTimeoutMs: LONG_MS });
    await until('the second process waits', async () => (await inspect()).waiters.length === 1);
    const tokenBefore = await getToken(first);

    await injectFault();

    expect(await inspect()).toMatchObject({ holders: [{ fencingToken: `${lock.fencingToken}` }], waiters: [{}] });
    expect(await getToken(second)).toBeGreaterThan(tokenBefore);
    expect(lock.held).toBe(true);
    await lock.release();
    expect((await next).fencingToken).toBeGreaterThan(lock.fencingToken);
    await (await next).release();
  }

  it('survives a killed primary, and its waiter follows with a larger token', async () => {
    await expectSurvival('failover', async () => {
      const primary = await replicaSet.findPrimary();
      await primary.kill();
      await replicaSet.elect(replicaSet.getOthers(primary));
    });
  });

  it('survives that all members are killed, and its waiter follows with a larger token', async () => {
    await expectSurvival('restart', async () => {
      await Promise.all(replicaSet.members.map((member) => member.restart()));
      await replicaSet.elect(replicaSet.members);
    });
  });
});
