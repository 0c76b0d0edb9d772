import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import type { CasStore } from '../../../lib/backends/index.js';
import { edgeCaseKeys } from '../../../lib/testing/conformance/edge-case-keys.js';
import { until } from '../until.js';
import { A, B, listKeys, getWrittenVersion, watchKey } from '../store-setup.js';

/** Tests what each store does with a value. `open` returns a store, and another one with the same values. */
export function testValues(open: () => readonly [CasStore, CasStore]): void {
  it('is written only against its current version, and returned in a conflict', async () => {
    const [store, other] = open();
    const first = await getWrittenVersion(store.write('key', A, null));
    expect(await other.read('key')).toMatchObject({ version: first, value: A });
    const there = { ok: false, current: { version: first, value: A } };
    expect(await other.write('key', B, null)).toMatchObject(there);
    expect(await other.write('key', B, first - 1n)).toMatchObject(there);
    expect(await other.write('key', null, first + 1n)).toMatchObject(there);
    expect(await other.write('key', null, null)).toMatchObject(there);

    const second = await getWrittenVersion(other.write('key', B, first));
    expect(second).toBeGreaterThan(first);
    expect(await store.write('key', null, second)).toMatchObject({ ok: true });
    expect(await other.read('key')).toBeNull();
    expect(await other.write('key', null, null)).toMatchObject({ ok: true });
    expect(await other.write('key', A, second)).toEqual({ ok: false, current: null });
    expect(await getWrittenVersion(other.write('key', A, null))).toBeGreaterThan(second);
  });

  it('is read and listed under any key, byte by byte, also if it is empty', async () => {
    const [store] = open();
    await Promise.all(edgeCaseKeys.map((key) => store.write(key, Buffer.from(key), null)));
    expect(await listKeys(store, '')).toEqual([...edgeCaseKeys].toSorted());
    expect(await listKeys(store, 'a\0')).toEqual(edgeCaseKeys.filter((key) => key.startsWith('a\0')).toSorted());
    for (const key of edgeCaseKeys) expect((await store.read(key))?.value).toEqual(Buffer.from(key));
    await store.write('empty', Buffer.alloc(0), null);
    expect((await store.read('empty'))?.value).toEqual(Buffer.alloc(0));
  });

  it('is listed, even if the keys need several pages', async () => {
    const [store] = open();
    const keys = Array.from({ length: 1_100 }, (_, index) => `k${index}`);
    const all = ['j', ...keys, 'l'];
    while (all.length > 0) await Promise.all(all.splice(0, 20).map((key) => store.write(key, A, null, false)));
    expect(await listKeys(store, 'k')).toEqual(keys.toSorted());
  });
}

/** Waits until the store receives changes, and so no longer calls the watcher without one. Returns the calls so far. */
export async function waitForStableCallCount(seen: { readonly calls: number }): Promise<number> {
  // A store that polls does so every 100 ms. Its timer is due before this one, however late both of them run.
  for (let before = -1; before !== seen.calls || before === 0; await sleep(150)) before = seen.calls;
  return seen.calls;
}

interface WatchFixture {
  readonly store: CasStore;
  readonly writer: CasStore;
  /** Expects that `store` receives all changes on one connection, and ends that. */
  cut(): unknown;
}

/** Tests a store that receives the changes of all keys on one connection. */
export function testChanges(open: () => Promise<WatchFixture>): void {
  it('are reported once to the watchers of their key only, on one connection that is replaced when it is lost', async () => {
    const { store, writer, cut } = await open();
    let version = await getWrittenVersion(writer.write('watched', A, null));
    let lastVersion = await getWrittenVersion(writer.write('last', A, null));
    const [seen, other, last] = [watchKey(store, 'watched'), watchKey(store, 'other'), watchKey(store, 'last')];
    for (let index = 0; index < 50; index += 1) watchKey(store, `key ${index}`);
    for (let round = 0; round < 2; round += 1) {
      const before = await waitForStableCallCount(other);
      const [calls, lastCalls] = [seen.calls, last.calls];
      // A write with a conflict changes nothing, so it is not reported.
      await writer.write('watched', A, version - 1n);
      await writer.write(`else ${round}`, B, await getWrittenVersion(writer.write(`else ${round}`, A, null)));
      for (const next of [A, B, A]) version = await getWrittenVersion(writer.write('watched', next, version));
      // Changes arrive in order, so no other one follows this one.
      lastVersion = await getWrittenVersion(writer.write('last', B, lastVersion));
      await until('the last change is reported', () => last.calls > lastCalls);
      expect([seen.calls, other.calls]).toEqual([calls + 3, before]);
      await cut();
      // All watchers are called, because changes may have been missed meanwhile.
      await until('the other watcher is called', () => other.calls > before);
    }
  });
}
