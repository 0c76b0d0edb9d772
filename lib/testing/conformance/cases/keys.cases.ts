import assert from 'node:assert/strict';
import { singleCase } from '../conformance-case.js';
import { hostileKeys } from '../edge-case-keys.js';

/** Any well-formed text of up to 1024 bytes is a key, and two different texts are two different keys. */
export const keysCases = [
  // One case, because these keys cannot be made unique. Two concurrent cases would share them.
  singleCase('hostile keys are different keys, the same for all clients, and listed unchanged', async (trial) => {
    const [here, there] = await trial.connectTwo();
    const keys = hostileKeys.map((key) => trial.exactKey(key));
    const holders = keys.map((key) => trial.claim(here, key));
    for (const holder of holders) {
      assert.ok((await holder.attempts()).held, `${JSON.stringify(holder.request.key)} is the same as another key`);
    }

    const missing = async (): Promise<readonly string[]> => {
      const listed = await trial.list(there);
      return keys.filter((key) => !listed.has(key));
    };
    await trial.becomes([], missing, 'keys that are not listed');
    for (const key of keys)
      assert.ok((await trial.list(there, key)).has(key), `list with the prefix ${JSON.stringify(key)} omits this key`);

    const waiters = keys.map((key) => trial.claim(there, key));
    for (const waiter of waiters) {
      assert.ok(
        !(await waiter.attempts()).held,
        `${JSON.stringify(waiter.request.key)} is a different key for another client`,
      );
    }
    const isReleased = (_: unknown, n: number): boolean => n % 2 === 0;
    for (const holder of holders.filter(isReleased)) await holder.withdraws();
    for (const [n, key] of keys.entries()) {
      const [holder, waiter] = [holders[n]!, waiters[n]!];
      if (isReleased(key, n)) {
        await waiter.holds();
        await trial.queueIs(key, waiter);
      } else {
        await holder.renews();
        await trial.queueIs(key, holder, waiter);
      }
    }
  }),
];
