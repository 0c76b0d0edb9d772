import { afterEach, expect } from '@jest/globals';
import type { CasStore, Version, WriteResult } from '../../../lib/entries/backend.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';

export const A = Buffer.from('a');
export const B = Buffer.from('b');
export const ageMs = expect.any(Number);

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of cleanups.splice(0).toReversed()) await close();
});

/** Calls `close` after the running test, the latest first. */
export function afterTest(close: () => unknown): void {
  cleanups.push(close);
}

/** Closes it after the running test. */
export function closeAfterTest<T extends { close(): unknown }>(closable: T): T {
  afterTest(() => closable.close());
  return closable;
}

let tableCount = 0;
export function createTableName(): string {
  return `locks_${(tableCount += 1)}`;
}

export async function startProxy(port: number): Promise<TcpProxy> {
  return closeAfterTest(await TcpProxy.start(port));
}

/** Lets the open connections die in silence. New ones work. */
export function stallConnections(proxy: TcpProxy): void {
  for (const direction of [proxy.toServer, proxy.toClient]) direction.holdUpOpenStreams();
}

export function captureError(work: Promise<unknown>): Promise<Error> {
  return work.then(
    () => new Error('it did not reject'),
    (error: Error) => error,
  );
}

/** Expects a LockConfigError with this advice, and without the password or the value `swordfish`. */
export async function expectAdvice(work: Promise<unknown>, advice: string): Promise<void> {
  const error = await captureError(work);
  expect(error).toMatchObject({ code: 'LOCK_CONFIG', message: expect.stringContaining(advice) });
  expect(JSON.stringify([error, error.message, error.cause, String(error.cause)])).not.toContain('swordfish');
}

export async function getWrittenVersion(writing: Promise<WriteResult>): Promise<Version> {
  const written = await writing;
  if (!written.ok) throw new Error('the value had another version');
  return written.version;
}

export async function listKeys(store: CasStore, prefix: string): Promise<string[]> {
  const keys = [];
  for await (const key of store.list!(prefix)) keys.push(key);
  return keys.toSorted();
}

/** Watches the key, and counts the calls of the watcher. */
export function watchKey(store: CasStore, key: string): { readonly calls: number } {
  const seen = { calls: 0 };
  afterTest(store.watch!(key, () => (seen.calls += 1)));
  return seen;
}
