// What the stores of this package promise beyond the contract, which `describeStoreConformance` tests.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import type { CasStore } from '../../../lib/entries/backend.js';
import { append, edit, replace } from '../../../lib/testing/conformance/store/edits.cases.js';
import {
  createWrite,
  getVersion,
  readValue,
  writeAll,
  writeValue,
} from '../../../lib/testing/conformance/store/store-calls.js';
import { A, B, getWrittenVersion, watchKey } from '../backends/store-setup.js';
import { until } from '../time/until.js';

/** Tests the hint and the fields that a store may leave out. `open` returns an empty store. */
export function testOptionalFeatures(open: () => CasStore): void {
  it('has the time of its write, or else a timer', async () => {
    const store = open();
    await writeValue(store, 'key', A);
    const { writtenAt, isTimerRunning } = await readValue(store, 'key');
    expect(writtenAt ?? isTimerRunning).toBeDefined();
  });

  it('is listed only if its key sorts after the key `after`', async () => {
    const store = open();
    for (const key of ['a', 'b', 'b0', 'c']) await writeValue(store, key, A);
    const keys: string[] = [];
    for await (const key of store.list?.('', 'b') ?? []) keys.push(key);
    expect(keys).toEqual(['b0', 'c']);
  });
}

interface ExpiryFixture {
  readonly store: CasStore;
  /** Returns when the only key expires, as a number that grows with the time, or null if it never does. */
  readExpiry(): Promise<number | null | undefined>;
}

/** Tests a store that has `edit`. */
export function testExpiryOfEdits(open: () => ExpiryFixture): void {
  it('makes a value expire later, and never earlier', async () => {
    const { store, readExpiry } = open();
    await edit(store, { ...append('a'), claimLifetimeMs: 3_600_000 });
    const first = await readExpiry();
    await edit(store, append('b'));
    await edit(store, replace('\nb,'));
    expect(await readExpiry()).toBe(first);
    await edit(store, { ...append('c'), claimLifetimeMs: 7_200_000 });
    const second = await readExpiry();
    await edit(store, { ...replace('\nc,', '\nc,1'), claimLifetimeMs: 10_800_000 });
    expect([Number(first) < Number(second), Number(second) < Number(await readExpiry())]).toEqual([true, true]);
    await edit(store, { ...append('d'), claimLifetimeMs: Infinity });
    await edit(store, append('e'));
    await edit(store, replace('\ne,'));
    expect(await readExpiry()).toBeNull();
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
    const write = (key: string, next: Uint8Array, expected: bigint | null) =>
      writer.write(createWrite(key, next, expected, true));
    let version = await getWrittenVersion(write('watched', A, null));
    let lastVersion = await getWrittenVersion(write('last', A, null));
    const [seen, other, last] = [watchKey(store, 'watched'), watchKey(store, 'other'), watchKey(store, 'last')];
    for (let index = 0; index < 50; index += 1) watchKey(store, `key ${index}`);
    for (let round = 0; round < 2; round += 1) {
      const before = await waitForStableCallCount(other);
      const [calls, lastCalls] = [seen.calls, last.calls];
      // A write with a conflict changes nothing, so it is not reported.
      await write('watched', A, version - 1n);
      await write(`else ${round}`, B, await getWrittenVersion(write(`else ${round}`, A, null)));
      for (const next of [A, B, A]) version = await getWrittenVersion(write('watched', next, version));
      // Changes arrive in order, so no other one follows this one.
      lastVersion = await getWrittenVersion(write('last', B, lastVersion));
      await until('the last change is reported', () => last.calls > lastCalls);
      expect([seen.calls, other.calls]).toEqual([calls + 3, before]);
      await cut();
      // All watchers are called, because changes may have been missed meanwhile.
      await until('the other watcher is called', () => other.calls > before);
    }
  });

  it('are reported once for each successful update of a batch', async () => {
    const { store, writer } = await open();
    const keys = ['first', 'conflict', 'second', 'after the batch'];
    const versions = (
      await writeAll(
        writer,
        keys.map((key) => createWrite(key, A, null)),
      )
    ).map(getVersion);
    const seen = keys.map((key) => watchKey(store, key));
    await waitForStableCallCount(seen[0]!);
    const before = seen.map(({ calls }) => calls);
    const updates = keys.map((key, index) =>
      createWrite(key, B, versions[index]! - (key === 'conflict' ? 1n : 0n), true),
    );
    await writeAll(writer, updates.slice(0, 3));
    // Changes arrive in order, so no other one follows this one.
    await writeAll(writer, updates.slice(3));
    await until('the last change is reported', () => seen[3]!.calls > before[3]!);
    expect(seen.map(({ calls }, index) => calls - before[index]!)).toEqual([1, 0, 1, 1]);
  });
}
