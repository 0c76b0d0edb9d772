import assert from 'node:assert/strict';
import { addTag, defineSingleCase } from '../conformance-case.js';
import { edgeCaseKeys } from '../edge-case-keys.js';

/**
 * Tests that any well-formed string of up to 1024 bytes is a valid key, and that different strings are different keys.
 */
export const keysCases = [
  // All checks are in one case. The `edgeCaseKeys` cannot get a unique prefix, so concurrent cases would share them.
  ...addTag(
    'list',
    defineSingleCase(
      'hostile keys are different keys, the same for all clients, and listed unchanged',
      async (context) => {
        const [clientA, clientB] = await context.connectTwo();
        const keys = edgeCaseKeys.map((key) => context.registerKey(key));
        const holders = keys.map((key) => context.createClaim(clientA, key));
        for (const holder of holders) {
          assert.ok((await holder.attempt()).held, `${JSON.stringify(holder.request.key)} is the same as another key`);
        }

        const findMissingKeys = async (): Promise<readonly string[]> => {
          const listed = await context.listKeys(clientB);
          return keys.filter((key) => !listed.has(key));
        };
        await context.waitForValue([], findMissingKeys, 'keys that are not listed');
        for (const key of keys)
          assert.ok(
            (await context.listKeys(clientB, key)).has(key),
            `list with the prefix ${JSON.stringify(key)} omits this key`,
          );

        const waiters = keys.map((key) => context.createClaim(clientB, key));
        for (const waiter of waiters) {
          assert.ok(
            !(await waiter.attempt()).held,
            `${JSON.stringify(waiter.request.key)} is a different key for another client`,
          );
        }
        const shouldRelease = (_: unknown, n: number): boolean => n % 2 === 0;
        for (const holder of holders.filter(shouldRelease)) await holder.withdrawAndExpectRemoved();
        for (const [n, key] of keys.entries()) {
          const [holder, waiter] = [holders[n]!, waiters[n]!];
          if (shouldRelease(key, n)) {
            await waiter.attemptAndExpectHeld();
            await context.waitForQueue(key, waiter);
          } else {
            await holder.renewAndExpectHeld();
            await context.waitForQueue(key, holder, waiter);
          }
        }
      },
    ),
  ),
];
