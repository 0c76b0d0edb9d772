// The stored formats of version 1.0 for the backends that compare and swap. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { expect, it } from '@jest/globals';
import type { LockBackend } from 'nestjs-locked/backend';
import { until } from '../../support/until.js';
import { expectHeldByOther, expectReservedForAlice, openLocks, OTHER_OWNER, OWN_OWNER, PATIENT } from './version-1.js';

/** Reads and writes a store as version 1.0 does, without any code of the package. */
export interface RawStore {
  openBackend(): LockBackend;
  read(key: string): Promise<{ readonly value: string; readonly version: bigint } | undefined>;
  /** Stores the value of a new key, and returns its version. */
  plant(key: string, value: string): Promise<bigint>;
  /** Advances the counter of versions, and returns a version that all later ones must exceed. */
  advanceCounter(): Promise<bigint>;
}

/** Stands for the version of the write that has stored the queue. */
const THIS_VERSION = 9_007_199_254_740_991;
const ZERO_AGE = '          0';
/** Stands for the time at which a reservation was created or extended, until a process has read it from the store. */
const UNKNOWN_TIME = ' '.repeat(13);
/** Marks a waiter that needs a new sequence number when it gets the lock. */
const NEEDS_RENUMBERING = 1;

export function testCasFormats(raw: RawStore): void {
  const readQueue = async (key: string): Promise<unknown[][]> => JSON.parse((await raw.read(key))?.value ?? '[]');
  const [id, number, age] = [expect.any(String), expect.any(Number), expect.stringMatching(/^[ \d]{11}$/)];

  it('writes a holder, a shared waiter and an evicted claim', async () => {
    const locks = openLocks(raw.openBackend());
    const lock = await locks.acquire('order:1', PATIENT);
    const version = Number((await raw.read('order:1'))?.version);
    expect(lock.fencingToken).toBe(BigInt(version) * 1_024n);
    expect(await readQueue('order:1')).toEqual([
      [id, 1, 600_000, number, THIS_VERSION, 0, THIS_VERSION, ZERO_AGE, OWN_OWNER],
    ]);

    const waiting = openLocks(raw.openBackend()).acquire('order:1', { ...PATIENT, mode: 'shared' });
    await until('the second caller waits', async () => (await readQueue('order:1')).length === 2);
    expect(await readQueue('order:1')).toEqual([
      [id, 1, 600_000, number, version, 0, version, age, OWN_OWNER],
      [id, 0, 600_000, number, number, 0, number, age, OWN_OWNER],
    ]);
    await lock.release();
    await (await waiting).release();
    expect(await raw.read('order:1')).toBeUndefined();

    await raw.plant('order:2', JSON.stringify([['other', 1, 600_000, Date.now(), 1, 0, 1, ZERO_AGE, OTHER_OWNER]]));
    await locks.forceRelease('order:2', { claim: 'other' });
    expect(await readQueue('order:2')).toEqual([['other', 1, 600_000, number, 1, 0, 1, age, 1]]);
  });

  it('is blocked by a stored holder, also if its entry has a field of a later version', async () => {
    const entry = ['other', 1, 600_000, Date.now(), THIS_VERSION, 0, THIS_VERSION, ZERO_AGE, OTHER_OWNER, 0, 'later'];
    const version = await raw.plant('order:3', JSON.stringify([entry]));
    await expectHeldByOther(openLocks(raw.openBackend()), 'order:3', version);
  });

  it('shares a key with a stored shared holder, and ignores an evicted claim', async () => {
    const evicted = ['evicted', 1, 600_000, Date.now(), 1, 0, 1, ZERO_AGE, 1];
    await raw.plant('order:4', JSON.stringify([evicted, ['reader', 0, 600_000, Date.now(), 1, 3, 1, ZERO_AGE, 0]]));
    const locks = openLocks(raw.openBackend());
    expect((await locks.inspect('order:4')).holders).toMatchObject([{ claim: 'reader', fencingToken: '1027' }]);
    expect(await locks.tryAcquire('order:4', PATIENT)).toBeNull();
    expect(await locks.run('order:4', { ...PATIENT, mode: 'shared', waitMs: 0 }, () => 'ran')).toBe('ran');
  });

  it('writes a reservation', async () => {
    const result = await openLocks(raw.openBackend()).reserve('seat:1', { ...PATIENT, owner: 'alice', ttlMs: 500_000 });
    const reservation = ['alice', 0, result.reserved && result.reservation.expiresAt.getTime(), UNKNOWN_TIME];
    expect(await readQueue('seat:1')).toEqual([
      [id, 1, 500_000, number, THIS_VERSION, 0, THIS_VERSION, ZERO_AGE, OWN_OWNER, reservation],
    ]);
  });

  it('extends a stored reservation by its owner and by its handle', async () => {
    const expiresAt = Date.now() + 500_000;
    const entry = [
      'other',
      1,
      500_000,
      Date.now(),
      7,
      0,
      THIS_VERSION,
      ZERO_AGE,
      OTHER_OWNER,
      ['alice', 2, expiresAt, UNKNOWN_TIME],
    ];
    await raw.plant('seat:7', JSON.stringify([entry]));
    await expectReservedForAlice(openLocks(raw.openBackend()), expiresAt);
  });

  it('marks a waiter for renumbering when a run starts under the reservation ahead of it', async () => {
    const reservation = ['alice', 0, Date.now() + 500_000];
    const reserved = [
      'reserved',
      1,
      500_000,
      Date.now(),
      7,
      0,
      THIS_VERSION,
      ZERO_AGE,
      0,
      [...reservation, UNKNOWN_TIME],
    ];
    const waiter = ['waiter', 1, 600_000, Date.now(), 8, 0, THIS_VERSION, ZERO_AGE, 0];
    await raw.plant('seat:8', JSON.stringify([reserved, waiter]));
    const target = { key: 'seat:8', owner: 'alice' };
    expect(await openLocks(raw.openBackend()).runWithReservation(target, PATIENT, () => readQueue('seat:8'))).toEqual([
      [id, 1, number, number, THIS_VERSION, 0, THIS_VERSION, ZERO_AGE, OWN_OWNER],
      ['reserved', 1, 500_000, number, 7, 0, number, age, 0, [...reservation, expect.stringMatching(/^[ \d]{13}$/)]],
      ['waiter', 1, 600_000, number, 8, 0, number, age, 0, NEEDS_RENUMBERING],
    ]);
  });

  it('keeps the stored mark for renumbering when it rewrites a queue', async () => {
    const holder = ['holder', 1, 600_000, Date.now(), 9, 0, THIS_VERSION, ZERO_AGE, 0];
    const waiter = ['waiter', 1, 600_000, Date.now(), 8, 0, THIS_VERSION, ZERO_AGE, 0, NEEDS_RENUMBERING];
    await raw.plant('seat:9', JSON.stringify([holder, waiter]));
    await openLocks(raw.openBackend()).forceRelease('seat:9', { claim: 'holder' });
    const rewritten = ['waiter', 1, 600_000, number, 8, 0, number, age, 0, NEEDS_RENUMBERING];
    expect(await readQueue('seat:9')).toContainEqual(rewritten);
  });

  it('writes and reads records', async () => {
    const { records } = openLocks(raw.openBackend()).backend;
    await records.write('job/a', { value: 'a b', ttlMs: 600_000 }, undefined);
    expect(await raw.read('nestjs-locked:record:job/a')).toMatchObject({ value: '600000 a b' });
    await raw.plant('nestjs-locked:record:job/b', '600000 c d');
    expect(await records.read('job/b')).toMatchObject({ value: 'c d' });
  });

  it('continues the fencing tokens from the stored counter', async () => {
    const version = await raw.advanceCounter();
    const token = await openLocks(raw.openBackend()).run('order:5', (lock) => lock.fencingToken);
    expect(token).toBeGreaterThan(version * 1_024n);
  });
}
