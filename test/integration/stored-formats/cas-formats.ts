// The stored formats of version 1.0 for the backends that compare and swap. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { expect, it } from '@jest/globals';
import type { LockBackend } from 'nestjs-locked/backend';
import { until } from '../../support/time/until.js';
import {
  expectHeldByOther,
  expectReservedForAlice,
  openLocks,
  OTHER_PROCESS,
  OWN_PROCESS,
  PATIENT,
  PATIENT_RESERVATION,
} from './version-1.js';

/** Reads and writes a store as version 1.0 does, without any code of the package. */
export interface RawStore {
  openBackend(): LockBackend;
  read(key: string): Promise<{ readonly value: string; readonly version: bigint } | undefined>;
  /** Stores the value of a new key, and returns its version. */
  plant(key: string, value: string): Promise<bigint>;
  /** Advances the counter of versions, and returns a version that all later ones must exceed. */
  advanceCounter(): Promise<bigint>;
  /** What follows the process in the line of an exclusive claim. Default: nothing. */
  readonly watcherFields?: readonly unknown[];
}

/** Stand for the version and the time of the write that has stored the queue. */
const THIS_VERSION = '\t<write version>';
export const THIS_TIME = '\t<time>';
export const ZERO_AGE = '          0';
/** Stands for the time at which a reservation was created or extended, until a process has read it from the store. */
const UNKNOWN_TIME = ' '.repeat(13);
const [QUEUED, NEEDS_RENUMBERING, EVICTED] = [0, 1, 2];

/** Returns the value for a queue: a line for each entry, which is a JSON array except for the placeholders. */
export function formatQueue(...entries: readonly unknown[][]): string {
  return entries.map((entry) => `\n${JSON.stringify(entry).replaceAll(/"\\t(<.+?>)"/g, '\t$1')}`).join('');
}

function parseQueue(value: string): unknown[][] {
  const [beforeFirstLine, ...lines] = value.split('\n');
  expect(beforeFirstLine).toBe('');
  return lines.map((line) => JSON.parse(line.replaceAll(/\t(<.+?>)/g, '"\\t$1"')));
}

export function testCasFormats(raw: RawStore): void {
  const readQueue = async (key: string): Promise<unknown[][]> => parseQueue((await raw.read(key))?.value ?? '');
  const [id, number, age] = [expect.any(String), expect.any(Number), expect.stringMatching(/^[ \d]{11}$/)];
  /** A number if a later edit has replaced the placeholder. */
  const any = expect.anything();
  const exclusive = [OWN_PROCESS, ...(raw.watcherFields ?? [])];

  it('writes a holder, a shared waiter and an evicted claim', async () => {
    const locks = openLocks(raw.openBackend());
    const lock = await locks.acquire('order:1', PATIENT);
    const version = Number((await raw.read('order:1'))?.version);
    expect(lock.fencingToken).toBe(BigInt(version) * 1_024n);
    expect(await readQueue('order:1')).toEqual([
      [id, THIS_VERSION, THIS_VERSION, QUEUED, THIS_TIME, 1, 600_000, number, 0, ZERO_AGE, ...exclusive],
    ]);

    const waiting = openLocks(raw.openBackend()).acquire('order:1', { ...PATIENT, mode: 'shared' });
    await until('the second caller waits', async () => (await readQueue('order:1')).length === 2);
    expect(await readQueue('order:1')).toEqual([
      [id, version, version, QUEUED, any, 1, 600_000, number, 0, age, ...exclusive],
      [id, THIS_VERSION, THIS_VERSION, QUEUED, THIS_TIME, 0, 600_000, number, 0, ZERO_AGE, OWN_PROCESS],
    ]);
    await lock.release();
    await (await waiting).release();
    expect(await raw.read('order:1')).toBeUndefined();

    await raw.plant(
      'order:2',
      formatQueue(['other', 1, 1, QUEUED, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, OTHER_PROCESS]),
    );
    await locks.forceRelease('order:2', { claim: 'other' });
    expect(await readQueue('order:2')).toEqual([
      ['other', 1, 1, EVICTED, THIS_TIME, 1, 600_000, number, 0, age, OTHER_PROCESS],
    ]);
  });

  it('is blocked by a stored holder, also if its entry has a field of a later version', async () => {
    const entry = ['other', THIS_VERSION, THIS_VERSION, QUEUED, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE];
    const version = await raw.plant('order:3', formatQueue([...entry, OTHER_PROCESS, 0, 'watcher', 'later']));
    await expectHeldByOther(openLocks(raw.openBackend()), 'order:3', version);
  });

  it('shares a key with a stored shared holder, and ignores an evicted claim', async () => {
    const evicted = ['evicted', 1, 1, EVICTED, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, 0];
    const reader = ['reader', 1, 1, QUEUED, THIS_TIME, 0, 600_000, Date.now(), 3, ZERO_AGE, 0];
    await raw.plant('order:4', formatQueue(evicted, reader));
    const locks = openLocks(raw.openBackend());
    expect((await locks.inspect('order:4')).holders).toMatchObject([{ claim: 'reader', fencingToken: '1027' }]);
    expect(await locks.tryAcquire('order:4', PATIENT)).toBeNull();
    expect(await locks.run('order:4', { ...PATIENT, mode: 'shared', waitMs: 0 }, () => 'ran')).toBe('ran');
  });

  it('writes a reservation', async () => {
    const result = await openLocks(raw.openBackend()).reserve('seat:1', {
      ...PATIENT_RESERVATION,
      owner: 'alice',
      ttlMs: 500_000,
    });
    const reservation = ['alice', 0, result.reserved && result.reservation.expiresAt.getTime(), UNKNOWN_TIME];
    expect(await readQueue('seat:1')).toEqual([
      [id, THIS_VERSION, THIS_VERSION, QUEUED, THIS_TIME, 1, 500_000, number, 0, ZERO_AGE, OWN_PROCESS, reservation],
    ]);
  });

  it('extends a stored reservation by its owner and by its handle', async () => {
    const expiresAt = Date.now() + 500_000;
    const entry = ['other', 7, THIS_VERSION, QUEUED, THIS_TIME, 1, 500_000, Date.now(), 0, ZERO_AGE, OTHER_PROCESS];
    await raw.plant('seat:7', formatQueue([...entry, ['alice', 2, expiresAt, UNKNOWN_TIME]]));
    await expectReservedForAlice(openLocks(raw.openBackend()), expiresAt);
  });

  it('marks a waiter for renumbering when a run starts under the reservation ahead of it', async () => {
    const reservation = ['alice', 0, Date.now() + 500_000];
    const reserved = ['reserved', 7, THIS_VERSION, QUEUED, THIS_TIME, 1, 500_000, Date.now(), 0, ZERO_AGE, 0];
    const waiter = ['waiter', 8, THIS_VERSION, QUEUED, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, 0];
    await raw.plant('seat:8', formatQueue([...reserved, [...reservation, UNKNOWN_TIME]], waiter));
    const target = { key: 'seat:8', owner: 'alice' };
    const withTime = [...reservation, expect.stringMatching(/^[ \d]{13}$/)];
    expect(await openLocks(raw.openBackend()).runWithReservation(target, PATIENT, () => readQueue('seat:8'))).toEqual([
      [id, THIS_VERSION, THIS_VERSION, QUEUED, THIS_TIME, 1, number, number, 0, ZERO_AGE, ...exclusive],
      ['reserved', 7, number, QUEUED, THIS_TIME, 1, 500_000, number, 0, age, 0, withTime],
      ['waiter', 8, number, NEEDS_RENUMBERING, THIS_TIME, 1, 600_000, number, 0, age, 0],
    ]);
  });

  it('keeps the stored mark for renumbering when it rewrites a queue', async () => {
    const holder = ['holder', 9, THIS_VERSION, QUEUED, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, 0];
    const waiter = ['waiter', 8, THIS_VERSION, NEEDS_RENUMBERING, THIS_TIME, 1, 600_000, Date.now(), 0, ZERO_AGE, 0];
    await raw.plant('seat:9', formatQueue(holder, waiter));
    await openLocks(raw.openBackend()).forceRelease('seat:9', { claim: 'holder' });
    const rewritten = ['waiter', 8, number, NEEDS_RENUMBERING, THIS_TIME, 1, 600_000, number, 0, age, 0];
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
