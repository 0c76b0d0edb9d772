import assert from 'node:assert/strict';
import type {
  CasStore,
  CasWrite,
  Version,
  VersionedValue,
  WriteResult,
} from '../../../backends/cas/cas-store.interface.js';
import { NotSentError } from '../../../errors/not-sent.error.js';

/** How often a call that had no effect is sent before the case fails. */
export const MAX_ATTEMPTS = 10;
const DEFAULT_CONCURRENCY = 16;

/** Returns a write of a value that never expires. */
export function createWrite(key: string, next: Uint8Array | null, expected: Version | null, notify = false): CasWrite {
  return { key, next, expected, notify };
}

/** Sends one write. */
export function sendWrite(store: CasStore, write: CasWrite): Promise<WriteResult> {
  return retryIfNotSent(() => store.write(write));
}

/** Sends a write that must succeed, and returns the new version. */
export async function writeValue(
  store: CasStore,
  key: string,
  next: Uint8Array,
  expected: Version | null = null,
): Promise<Version> {
  return getVersion(await sendWrite(store, createWrite(key, next, expected)));
}

/** Sends the writes as a backend does: with `writeBatch` if the store has it, and the remaining ones with `write`. */
export async function writeAll(store: CasStore, writes: readonly CasWrite[]): Promise<WriteResult[]> {
  const batched = writes.length > 0 ? await retryIfNotSent(async () => store.writeBatch?.(writes)) : undefined;
  if (batched !== undefined) assert.equal(batched.length, writes.length, 'number of results of a batch');
  const results = [];
  for (const [index, write] of writes.entries()) results.push(batched?.[index] ?? (await sendWrite(store, write)));
  return results;
}

/** Calls `call` for each key, with as many calls at a time as the store allows. This saves time on a slow database. */
export async function forEachKey(
  store: CasStore,
  keys: readonly string[],
  call: (key: string, index: number) => Promise<unknown>,
): Promise<void> {
  const size = store.maxConcurrentRequests ?? DEFAULT_CONCURRENCY;
  for (let start = 0; start < keys.length; start += size) {
    await Promise.all(keys.slice(start, start + size).map((key, index) => call(key, start + index)));
  }
}

/** Returns the version of a write that must have succeeded. */
export function getVersion(result: WriteResult | undefined): Version {
  assert.ok(result?.ok, 'a write with the current version has not succeeded');
  return result.version;
}

/** Reads a key that must have a value. */
export async function readValue(store: CasStore, key: string): Promise<VersionedValue> {
  const current = await store.read(key);
  assert.ok(current, `the key ${JSON.stringify(key)} has no value`);
  return current;
}

/** Asserts that a key has this version and these bytes, or that it has no value if `expected` is null. */
export function assertValue(actual: VersionedValue | null | undefined, expected: VersionedValue | null): void {
  const describe = (each: typeof actual): unknown => each && { version: each.version, bytes: [...each.value] };
  assert.deepEqual(describe(actual), describe(expected));
}

/** Asserts that a write had a conflict, and that it has returned the current value. */
export function assertConflict(result: WriteResult | undefined, current: VersionedValue | null): void {
  assert.ok(result?.ok === false, 'a write with another version than the current one has succeeded');
  assertValue(result.current, current);
}

/** Asserts that each version is larger than the one before it, and that all are positive and below 2^53. */
export function assertRising(...versions: readonly Version[]): void {
  let previous = 0n;
  for (const version of versions) {
    assert.ok(version > previous, `the version ${version} is not larger than ${previous}`);
    assert.ok(version < 2n ** 53n, `the version ${version} is not below 2^53`);
    previous = version;
  }
}

/** Repeats a call that rejects with NotSentError, as a backend does. */
async function retryIfNotSent<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof NotSentError) || attempt === MAX_ATTEMPTS) throw error;
    }
  }
}
