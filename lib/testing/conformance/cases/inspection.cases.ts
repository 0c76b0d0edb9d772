import assert from 'node:assert/strict';
import type { LockBackend } from '../../../core/contract/lock-backend.interface.js';
import { addTag, defineMutexCase, defineSingleCase } from '../conformance-case.js';
import type { TestContext } from '../test-context.js';

/** Values of `ClaimRequest.process` that some stores treat as special or alter. */
const edgeCaseDescriptions = [
  '1:2:3:4',
  '1',
  'null',
  ' ',
  'line\nbreak\r\n\t',
  'a\0b',
  '["shop","web-1",42,"Orders.ship"]',
  `'; DROP TABLE locks; -- "\\`,
  '../,%2F{0}[1]*?',
  '__proto__',
  '\u2028 \u0130 \u00df e\u0301',
  '🔒'.repeat(50),
  'x'.repeat(200),
];

/** Tests `inspect` and `list`, which return queues and keys. */
export const inspectionCases = [
  defineMutexCase('inspect returns holders and waiters in order, with the lease that is left', async (context) => {
    const key = await context.createMutexKey();
    const clients = await context.connectTwo();
    const queue = Array.from({ length: 3 }, (_, n) => context.createClaim(clients[n % 2]!, key));
    await context.waitForQueue(key);
    for (const claim of queue) await claim.attempt();
    const { leaseMs, sequence } = await queue[0]!.attemptAndExpectHeld();
    const expected = queue.map(({ id, maxHolders }, position) => ({ id, maxHolders, held: position === 0 }));
    const read = async (): Promise<typeof expected> =>
      (await context.readQueue(key)).map(({ id, maxHolders, held }) => ({ id, maxHolders, held }));
    await context.waitForValue(expected, read, 'the queue');
    const [holder] = await context.readQueue(key);
    assert.equal(holder!.sequence, sequence, 'sequence of the holder');
    // Some stores read a coarse clock, and may return a little more than the lease. A session outlasts its leases.
    const maxLeftMs = leaseMs * (clients[0].hasSessions ? 4 : 1.1);
    assert.ok(holder!.leaseLeftMs <= maxLeftMs, `${holder!.leaseLeftMs} of ${leaseMs} ms are left`);
    for (const { leaseLeftMs } of await context.readQueue(key))
      assert.ok(leaseLeftMs > 0, `${leaseLeftMs} ms of the lease are left`);
  }),

  defineSingleCase('inspect returns every holder of a shared key as held, with its own sequence', async (context) => {
    const clients = await context.connectTwo();
    for (const limits of [
      [Infinity, Infinity],
      [3, 2 ** 31 - 1],
    ]) {
      const key = context.createKey();
      const expected = [];
      for (const [n, maxHolders] of limits.entries()) {
        const claim = context.createClaim(clients[n]!, key, { maxHolders });
        expected.push({
          id: claim.id,
          maxHolders,
          held: true,
          sequence: (await claim.attemptAndExpectHeld()).sequence,
        });
      }
      const read = async (): Promise<unknown> =>
        (await context.readQueue(key)).map(({ id, maxHolders, held, sequence }) => ({
          id,
          maxHolders,
          held,
          sequence,
        }));
      await context.waitForValue<unknown>(expected, read, 'the queue');
    }
  }),

  defineSingleCase('inspect returns the process of each claim unchanged', async (context) => {
    const key = context.createKey();
    const clients = await context.connectTwo();
    const expected = [];
    for (const [n, description] of [undefined, ...edgeCaseDescriptions, undefined].entries()) {
      const claim = context.createClaim(
        clients[n % 2]!,
        key,
        description === undefined ? {} : { process: description },
      );
      const { held } = await claim.attempt();
      expected.push({ id: claim.id, held, process: description });
    }
    const read = async (): Promise<unknown> =>
      (await context.readQueue(key)).map(({ id, held, process: description }) => ({ id, held, process: description }));
    await context.waitForValue<unknown>(expected, read, 'the queue');
  }),

  ...addTag(
    'list',
    defineSingleCase(
      'list returns the keys that have a queue, and with a prefix only those that begin with it',
      async (context) => {
        const client = await context.connect();
        const prefix = context.createKey();
        const [plainKey, starKey, longerStarKey, upperCaseKey] = ['axe', 'a*', 'a*e', 'A*'].map((suffix) =>
          context.registerKey(`${prefix}:${suffix}`),
        );
        const claims = [plainKey!, starKey!, longerStarKey!, upperCaseKey!].map((key) =>
          context.createClaim(client, key),
        );
        for (const claim of claims) await claim.attemptAndExpectHeld();
        const allKeys = [starKey!, longerStarKey!, plainKey!, upperCaseKey!];
        await waitForListedKeys(context, client, `${prefix}:`, allKeys);
        await waitForListedKeys(context, client, `${prefix}:a*`, [starKey!, longerStarKey!]);
        await waitForListedKeys(context, client, `${prefix}:a*e!`, []);
        await context.waitUntil('list without a prefix returns all keys', async () => {
          const listed = await context.listKeys(client);
          return allKeys.every((key) => listed.has(key));
        });
        await claims[1]!.withdrawAndExpectRemoved();
        await waitForListedKeys(context, client, `${prefix}:a*`, [longerStarKey!]);
      },
    ),
  ),
];

/** Waits until `list` returns exactly these keys for the prefix. */
async function waitForListedKeys(
  context: TestContext,
  client: LockBackend,
  prefix: string,
  keys: readonly string[],
): Promise<void> {
  const read = async (): Promise<readonly string[]> => [...(await context.listKeys(client, prefix))].toSorted();
  await context.waitForValue(keys.toSorted(), read, `keys with the prefix ${JSON.stringify(prefix)}`);
}
