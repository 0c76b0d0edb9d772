import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { HEAD_LENGTH } from '../../../backends/cas/queue-codec.js';
import { systemClock } from '../../../utils/clock.js';
import { createWrite, sendWrite, writeValue } from './store-calls.js';
import type { StoreCase } from './store-case.js';

const READ_INTERVAL_MS = 20;

/** Tests a store that has `readHeads`. */
export const headsCases: readonly StoreCase[] = [
  {
    name: 'each key with a value has a head, which is the beginning of that value',
    async run({ store, other, deadline }) {
      const values = { short: Buffer.from('\na,'), '$long é': Buffer.from(`\n${'é😀'.repeat(HEAD_LENGTH)}`) };
      await sendWrite(other, createWrite('deleted', null, await writeValue(other, 'deleted', values.short)));
      for (const [key, value] of Object.entries(values)) await writeValue(other, key, value);
      const keys = [...Object.keys(values), 'SHORT', 'deleted'];
      const readKeys = async (): Promise<string> =>
        [...((await store.readHeads?.(keys))?.keys() ?? [])].toSorted().join();
      // A head may be out of date.
      while ((await readKeys()) !== Object.keys(values).toSorted().join()) {
        assert.ok(systemClock.now() < deadline, 'the keys with a head are not those with a value');
        await sleep(READ_INTERVAL_MS);
      }
      for (const [key, value] of Object.entries(values)) {
        const head = Buffer.from((await store.readHeads?.([key]))?.get(key) ?? []);
        assert.deepEqual(head, value.subarray(0, Math.max(HEAD_LENGTH, head.length)));
      }
    },
  },
];
