import { describe, expect, it } from '@jest/globals';
import { type CasStore, type VersionedValue } from '../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import { SharedMemoryBackend } from '../../../../lib/entries/shared-memory.js';
import { SharedMemoryStore } from '../../../../lib/backends/shared-memory/shared-memory.store.js';
import { describeStoreConformance, type TestRunner } from '../../../../lib/entries/conformance.js';
import { sendWrite } from '../../../../lib/testing/conformance/store/store-calls.js';

describeStoreConformance({
  name: 'memory',
  createStores() {
    const store = new MemoryStore();
    return [store, store];
  },
});

describeStoreConformance({
  name: 'shared memory',
  createStores() {
    const buffer = SharedMemoryBackend.allocate({ keys: 256, bytesPerBucket: 32_768 });
    return [new SharedMemoryStore({ buffer }), new SharedMemoryStore({ buffer })];
  },
});

/** Returns a store with only the required methods, which passes each write to `write`. */
function createStore(read: CasStore['read'], write: CasStore['write']): CasStore {
  return { name: 'broken', read, write };
}

/** Each entry has a defect, the name of a case that must notice it, and a function that adds it to a correct store. */
const DEFECTS: [string, string, (store: MemoryStore) => CasStore][] = [
  [
    'ignores the expected version',
    'only against its current version',
    (store) =>
      createStore(
        (key) => store.read(key),
        async (write) => sendWrite(store, { ...write, expected: (await store.read(write.key))?.version ?? null }),
      ),
  ],
  ['reuses versions after a deletion', 'the version rises with each write', () => createMapStore({ isAtomic: true })],
  [
    'compares and writes in two steps',
    'exactly one of two concurrent writes',
    () => createMapStore({ isAtomic: false }),
  ],
  [
    'compares and deletes in two steps',
    'exactly one of a concurrent deletion and update',
    (store) =>
      createStore(
        (key) => store.read(key),
        async (write) => {
          if (write.next !== null) return store.write(write);
          const current = await store.read(write.key);
          if ((current?.version ?? null) !== write.expected) return { ok: false, current };
          return store.write({ ...write, expected: (await store.read(write.key))?.version ?? null });
        },
      ),
  ],
  [
    'reports writtenAt in seconds',
    'ageMs and writtenAt',
    (store) =>
      createStore(
        (key) => store.read(key).then((current) => current && { ...current, writtenAt: current.writtenAt! / 1_000 }),
        (write) => store.write(write),
      ),
  ],
  [
    'ignores the case of keys',
    'any key has a value of its own',
    (store) =>
      createStore(
        (key) => store.read(key.toLowerCase()),
        (write) => sendWrite(store, { ...write, key: write.key.toLowerCase() }),
      ),
  ],
  [
    'ignores the prefix of a list',
    'a prefix is compared',
    (store) => Object.assign(store, { list: () => MemoryStore.prototype.list.call(store, '') }),
  ],
  ['never notifies', 'a watcher is notified', (store) => Object.assign(store, { watch: () => () => undefined })],
  ['declines every edit', 'lines of any text', (store) => Object.assign(store, { edit: async () => undefined })],
];

/** Returns a store that counts the versions of each key from 1. */
function createMapStore({ isAtomic }: { readonly isAtomic: boolean }): CasStore {
  const values = new Map<string, VersionedValue>();
  return createStore(
    async (key) => values.get(key) ?? null,
    async ({ key, next, expected }) => {
      const current = values.get(key) ?? null;
      if ((current?.version ?? null) !== expected) return { ok: false, current };
      if (!isAtomic) await Promise.resolve();
      const version = (expected ?? 0n) + 1n;
      if (next === null) values.delete(key);
      else values.set(key, { version, value: next });
      return { ok: true, version };
    },
  );
}

describe('describeStoreConformance', () => {
  it.each(DEFECTS)('fails for a store that %s', async (_defect, name, addDefect) => {
    const store = addDefect(new MemoryStore());
    const cases: { title: string; run: () => Promise<void> }[] = [];
    const runner: TestRunner = { describe: (_, body) => body(), it: (title, run) => cases.push({ title, run }) };
    describeStoreConformance({ name: 'broken', createStores: () => [store, store], timeoutMs: 100 }, runner);
    const noticing = cases.find(({ title }) => title.includes(name));
    await expect(noticing?.run()).rejects.toMatchObject({ code: 'ERR_ASSERTION' });
  });
});
