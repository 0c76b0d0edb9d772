import assert from 'node:assert/strict';
import type { CasStore } from '../../../backends/cas/cas-store.interface.js';
import { edgeCaseKeys } from '../edge-case-keys.js';
import { createWrite, forEachKey, sendWrite, writeValue } from './store-calls.js';
import { A, type StoreCase } from './store-case.js';

/** Tests a store that has `list`. */
export const listingCases: readonly StoreCase[] = [
  {
    name: 'any key is listed unchanged, and a prefix is compared byte by byte',
    async run({ store, other }) {
      await forEachKey(store, edgeCaseKeys, (key) => writeValue(store, key, A));
      for (const prefix of ['', 'a\0', 'A', '%', '_']) {
        assert.deepEqual(
          await listKeys(other, prefix),
          edgeCaseKeys.filter((key) => key.startsWith(prefix)).toSorted(),
        );
      }
    },
  },
  {
    name: 'all keys that have a value are listed, even if they need several pages',
    async run({ store, other }) {
      const keys = Array.from({ length: 1_100 }, (_, index) => `k${index}`);
      await forEachKey(store, ['j', ...keys, 'l'], (key) => writeValue(store, key, A));
      await sendWrite(store, createWrite('k', null, await writeValue(store, 'k', A)));
      assert.deepEqual(await listKeys(other, 'k'), keys.toSorted());
    },
  },
  {
    name: 'the hint "after" omits no key that sorts after it',
    async run({ store, other }) {
      for (const key of ['a', 'b', 'b0', 'c']) await writeValue(store, key, A);
      assert.deepEqual((await listKeys(other, '', 'b')).slice(-2), ['b0', 'c']);
    },
  },
];

async function listKeys(store: CasStore, prefix: string, after?: string): Promise<string[]> {
  const keys = [];
  for await (const key of store.list?.(prefix, after) ?? []) keys.push(key);
  return keys.toSorted();
}
