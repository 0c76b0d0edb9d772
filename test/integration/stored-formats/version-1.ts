// The stored formats of version 1.0 that several backends share. A failure means a breaking change: processes with
// different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { hostname } from 'node:os';
import { expect } from '@jest/globals';
import { LockManager, type LockManagerOptions } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { afterTest } from '../../support/backends/store-setup.js';

/** The description of another process, and its meaning. */
export const OTHER_PROCESS = '["shop","web-1",42,"OrdersService.pay"]';
export const PARSED_OTHER_PROCESS = { application: 'shop', host: 'web-1', pid: 42, operation: 'OrdersService.pay' };

/** The description of this process. */
export const OWN_PROCESS = `["shop","${hostname()}",${process.pid}]`;

/** The handle of the reservation of `seat:7` for `alice`, with the sequence 7. */
const HANDLE = 'r1.WyJzZWF0OjciLCJhbGljZSIsIjciXQ.2be38821';

/** A sequence in the year 2200. A backend can only exceed it by reading its stored counter, and not by its clock. */
export const FUTURE_SEQUENCE = 7_258_118_400_000_000n;

/** By default, a call waits only briefly for a response, and a busy machine may need long for the first connection. */
export const PATIENT = { backendTimeoutMs: 120_000 };
/** The same for `reserve`, `extendReservation` and `releaseReservation`. */
export const PATIENT_RESERVATION = { timeoutMs: PATIENT.backendTimeoutMs };

export function openLocks(backend: LockBackend, options: Partial<LockManagerOptions> = {}): LockManager {
  const locks = new LockManager({
    backend,
    leaseMs: 600_000,
    waitMs: 120_000,
    drainMs: 0,
    application: 'shop',
    ...options,
  });
  afterTest(() => locks.close());
  return locks;
}

/** Expects that `OTHER_PROCESS` holds the key exclusively. */
export async function expectHeldByOther(locks: LockManager, key: string, sequence: bigint): Promise<void> {
  expect(await locks.tryAcquire(key, PATIENT)).toBeNull();
  expect((await locks.inspect(key)).holders).toMatchObject([
    { maxHolders: 1, fencingToken: String(sequence * 1_024n), process: PARSED_OTHER_PROCESS },
  ]);
}

/** Expects that the reservation of `HANDLE` blocks its key, and can be extended and released. */
export async function expectReservedForAlice(locks: LockManager, expiresAt: number): Promise<void> {
  const options = { ...PATIENT_RESERVATION, ttlMs: 600_000 };
  expect(await locks.tryAcquire('seat:7', PATIENT)).toBeNull();
  expect(await locks.reserve('seat:7', { ...options, owner: 'bob' })).toEqual({
    reserved: false,
    key: 'seat:7',
    holder: { owner: 'alice', expiresAt: new Date(expiresAt) },
  });
  const expected = { key: 'seat:7', owner: 'alice', fencingToken: 7_168n, handle: HANDLE };
  expect(await locks.extendReservation({ key: 'seat:7', owner: 'alice' }, options)).toMatchObject(expected);
  expect(await locks.extendReservation(HANDLE, options)).toMatchObject(expected);
  expect(await locks.releaseReservation(HANDLE, PATIENT_RESERVATION)).toBe(true);
}
